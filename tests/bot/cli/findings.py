"""Collects the findings of ``codemojex doctor`` instead of printing them."""


class Lines(list[str]):
    def ok(self, text: str) -> None:
        self.append(f"ok {text}")

    def problem(self, text: str) -> None:
        self.append(f"PROBLEM {text}")

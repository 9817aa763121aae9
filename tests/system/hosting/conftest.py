from collections.abc import Iterator

import pytest

from testbed.servers.hosting import Certificate, create_certificate


@pytest.fixture(scope="session")
def certificate() -> Iterator[Certificate]:
    with create_certificate() as created:
        yield created

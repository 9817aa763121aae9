"""A simulated Telegram, real servers and players, for the demo, tests and benchmarks.

They all run on this machine, so importing this package exempts the loopback addresses from any
exported proxy, in this process and its children. Downloads still use the proxy.
"""

import os

_exempt_hosts = os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")
if _exempt_hosts != "*":
    os.environ["no_proxy"] = f"127.0.0.1,localhost,{_exempt_hosts}".rstrip(",")

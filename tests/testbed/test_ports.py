import socket

from testbed.ports import reserve_port


def test_reserved_port_is_free_for_its_server_but_not_for_another_caller() -> None:
    port = reserve_port()
    assert reserve_port(preferred=port) != port
    socket.create_server(("127.0.0.1", port)).close()


def test_port_in_use_is_not_reserved() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        _, port = server.getsockname()
        assert reserve_port(preferred=port) != port

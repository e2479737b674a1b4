# SPDX-License-Identifier: Apache-2.0
"""Connections to the weftd of this host, and routes to registered names."""
from typing import Any

from ._base import Error, check, decode, encode, ffi, lib, options
from ._loop import Loop


class Connection:
    """Holds a weft_control, which the owner opens with `opts`."""

    def __init__(self, loop: Loop) -> None:
        self.pointer = ffi.new("struct weft_control **")
        self._replaced = ffi.new("bool *")
        self.opts = options("control", node=loop.node[0], on_event=ffi.addressof(lib, "py_on_control"),
                            user=self._replaced)

    def check_cluster(self, owner: str) -> None:
        """Routes and registry watches report nothing when their cluster is gone, so a call would wait for ever."""
        if self._replaced[0]:
            raise Error(lib.WEFT_EUNREACHABLE, f"the cluster was founded again or recovered: open a new {owner}")

    def close(self) -> None:
        lib.weft_control_close(self.pointer)


class Routes(Connection):
    """A channel's routes. The first one opens the connection."""

    def __init__(self, loop: Loop, channel: Any, all_workers: bool) -> None:
        super().__init__(loop)
        self._channel, self.all_workers = channel, all_workers
        self._routes: dict[str, Any] = {}

    def get(self, peer: str) -> Any:
        """The route to "@NAME"."""
        self.check_cluster("Channel")
        if (route := self._routes.get(peer)) is None:
            name, route = encode(peer[1:]), ffi.new("struct weft_route **")
            if not self.pointer[0]:
                check(lib.weft_control_open_async(self.opts, self.pointer))
            opts = options("route", flags=lib.WEFT_ROUTE_ALL_WORKERS if self.all_workers else 0)
            check(lib.weft_route_open(self.pointer[0], self._channel[0], name, opts, route))
            self._routes[peer] = route
        return route[0]

    def explain(self, peer: str) -> str:
        """Why the last call on a route sent nothing."""
        if not lib.weft_control_member(self.pointer[0]):
            return f"cannot look up {peer}: no weftd answers on this host"
        return decode(lib.weft_last_error())

    def disconnect(self, peer: str) -> None:
        if route := self._routes.pop(peer, None):
            lib.weft_route_close(route)

    def close(self) -> None:
        for peer in list(self._routes):
            self.disconnect(peer)
        super().close()

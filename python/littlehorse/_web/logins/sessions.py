"""Keeps the sessions of browsers in memory."""

from __future__ import annotations

import secrets
import threading
import time
from collections import OrderedDict
from dataclasses import dataclass, field

from littlehorse._web.dashboard.pages import Viewer

# An unused session ends after this time, so that a login lasts for a working day.
IDLE_SECONDS = 12 * 3600.0
# Each session takes about 20 KB, plus the definitions that its pages have shown.
SESSIONS_MAX = 10_000
# So that one user cannot end the sessions of the others.
SESSIONS_PER_USER_MAX = 100


@dataclass(slots=True)
class _Session:
    viewer: Viewer
    # The ID token of the login. It is never renewed: a logout may reveal it, so the sooner it expires the better.
    id_token: str
    used: float = field(default_factory=time.monotonic)


class Sessions:
    """The viewer of each session. At a limit, the session that was unused longest ends."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._sessions: OrderedDict[str, _Session] = OrderedDict()

    def viewer(self, session: str) -> Viewer | None:
        """Returns the viewer of a session; None if the session does not exist or has expired."""
        with self._lock:
            self._remove_expired()
            found = self._sessions.get(session)
            if found is None:
                return None
            found.used = time.monotonic()
            self._sessions.move_to_end(session)
            return found.viewer

    def create(self, viewer: Viewer, id_token: str = "") -> str:
        """Creates a session; returns its id, a secret that only the browser and this process have."""
        session = secrets.token_urlsafe(32)
        with self._lock:
            own = [name for name, found in self._sessions.items() if found.viewer.name == viewer.name]
            if len(own) >= SESSIONS_PER_USER_MAX:
                del self._sessions[own[0]]
            elif len(self._sessions) >= SESSIONS_MAX:
                self._sessions.popitem(last=False)
            self._sessions[session] = _Session(viewer, id_token)
        return session

    def replace(self, session: str, viewer: Viewer) -> None:
        """Gives a session another viewer, unless it has ended."""
        with self._lock:
            if session in self._sessions:
                self._sessions[session].viewer = viewer

    def end(self, session: str) -> str:
        """Ends a session, if it exists. Returns the ID token of its login; empty if there is none."""
        with self._lock:
            ended = self._sessions.pop(session, None)
        return "" if ended is None else ended.id_token

    def _remove_expired(self) -> None:
        limit = time.monotonic() - IDLE_SECONDS
        while self._sessions and next(iter(self._sessions.values())).used <= limit:
            self._sessions.popitem(last=False)

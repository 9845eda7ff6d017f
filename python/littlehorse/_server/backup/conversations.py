"""Runs procedures on other servers that take long and have several steps, such as writing a piece of a backup.

A conversation is a series of steps: the caller sends a message, and the procedure answers it. The procedure has a
thread of its own, and the caller polls for the answer, so no call between servers waits. A procedure ends when its
caller leaves or falls silent. Messages are compressed JSON.

Each call is a dict with the `id` of the conversation, and can be repeated safely:

* `{"step": 2, "message": ...}` passes the second message. Later polls have the same step without the message. The
  reply is empty until it has the `answer` to that step, or an `error`.
* `{"step": 0}` keeps a procedure alive while its caller waits for other servers.
* `{"leaves": true}` ends the procedure. The reply has `runs` until the procedure's thread has ended.
"""

from __future__ import annotations

import contextlib
import json
import queue
import secrets
import threading
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from google.protobuf.wrappers_pb2 import BytesValue

from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.server_calls import CallingEngine, ServerCalls
from littlehorse._server.errors import Code, CopyError, RpcError
from littlehorse._server.storage.data_copy import describe_error

logger = logger_of(__name__)

RPC = "Conversation"
POLL_SECONDS = 0.1
CALL_TIMEOUT_MS = 10_000
SILENCE_SECONDS = 120.0
"""After so long without a call or a response, the other side counts as failed."""


class Caller:
    """The calling server, as a procedure sees it."""

    def __init__(self) -> None:
        self.answers: list[dict[str, Any]] = []
        self.steps = 0
        self.messages: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self.called_at = time.monotonic()
        self.has_left = False

    def check(self) -> None:
        """Raises CopyError if the caller has left."""
        if self.has_left or time.monotonic() - self.called_at > SILENCE_SECONDS:
            raise CopyError("The server that requested it has given up.")

    def receive(self) -> Any:
        """Waits for the next message. Raises CopyError."""
        while True:
            self.check()
            with contextlib.suppress(queue.Empty):
                return self.messages.get(timeout=POLL_SECONDS)

    def exchange(self, answer: Any) -> Any:
        """Answers the latest message, and waits for the next one. Raises CopyError."""
        self.answers.append({"answer": answer})
        return self.receive()


Procedure = Callable[[Any, Caller], Any]
"""Gets the first message, and returns the answer to the last message."""
Ask = Callable[[Mapping[int, Any]], dict[int, Any]]
"""Sends a message to each of some servers, and waits for all answers. Raises CopyError."""


class Conversations:
    """The procedures that this server offers, and its calls of the procedures of any server."""

    def __init__(self, engine: CallingEngine, calls: ServerCalls, this: int, check_stopping: Callable[[], None]):
        """`check_stopping` raises CopyError if this server stops."""
        self._engine = engine
        self._this = this
        self._check_stopping = check_stopping
        self._procedures: dict[str, Procedure] = {}
        self._running: dict[str, tuple[Caller, threading.Thread]] = {}
        self._lock = threading.Lock()
        self._is_stopped = False
        calls.offer(BytesValue, lambda request: _pack(self._handle(_unpack(request))), RPC)

    def offer(self, name: str, procedure: Procedure) -> None:
        """Makes a procedure available."""
        self._procedures[name] = procedure

    def stop(self) -> None:
        """Ends the procedures of this server, and waits for them."""
        with self._lock:
            self._is_stopped = True
            running = list(self._running.values())
        for caller, _ in running:
            caller.has_left = True
        for _, thread in running:
            thread.join()

    def is_available(self, server: int) -> bool:
        """Returns whether a server responds, and has a release with conversations."""
        try:
            self._call(server, {"id": ""})  # a request without a step begins nothing
        except RpcError:
            return False
        return True

    @contextlib.contextmanager
    def open(self, procedure: str) -> Iterator[Ask]:
        """Yields a function for the steps of a procedure. A server begins it with its first message."""
        id = secrets.token_hex(16)
        steps: dict[int, int] = {}

        def ask(messages: Mapping[int, Any]) -> dict[int, Any]:
            unsent, answers = dict(messages), dict[int, Any]()
            steps.update({server: steps.get(server, 0) + 1 for server in messages})
            answered_at = dict.fromkeys(steps, time.monotonic())
            while answers.keys() != messages.keys():
                for server, step in steps.items():
                    self._check_stopping()
                    is_awaited = server in messages and server not in answers
                    # Step 0 asks for nothing, and only tells the procedure that its caller is still there.
                    request = {"id": id, "procedure": procedure, "step": step if is_awaited else 0}
                    try:
                        reply = self._call(server, request | ({"message": unsent[server]} if server in unsent else {}))
                    except RpcError as error:
                        if error.code == Code.NOT_FOUND or time.monotonic() - answered_at[server] > SILENCE_SECONDS:
                            raise CopyError(f"Server {server} does not answer: {error.message}") from error
                        continue
                    answered_at[server] = time.monotonic()
                    unsent.pop(server, None)
                    if "error" in reply:
                        raise CopyError(f"Server {server}: {reply['error']}")
                    if "answer" in reply:
                        answers[server] = reply["answer"]
                time.sleep(POLL_SECONDS)
            return answers

        try:
            yield ask
        finally:
            self._leave(id, set(steps))

    def _leave(self, id: str, servers: set[int]) -> None:
        """Ends a procedure, and waits until the servers that answer have cleaned up."""
        deadline = time.monotonic() + SILENCE_SECONDS
        while servers := {server for server in servers if self._is_running_after_leave(id, server)}:
            if self._is_stopped or time.monotonic() > deadline:
                return
            time.sleep(POLL_SECONDS)

    def _is_running_after_leave(self, id: str, server: int) -> bool:
        try:
            return "runs" in self._call(server, {"id": id, "leaves": True})
        except RpcError:  # the procedure notices the silence
            return False

    def _call(self, server: int, request: dict[str, Any]) -> dict[str, Any]:
        if server == self._this:
            # A local call goes through JSON too, so that both sides get the same types as in a remote call.
            return _unpack(_pack(self._handle(_unpack(_pack(request)))))
        reply = self._engine.call_server(server, RPC, _pack(request).SerializeToString(), CALL_TIMEOUT_MS)
        return _unpack(BytesValue.FromString(reply))

    def _handle(self, request: dict[str, Any]) -> dict[str, Any]:
        """Passes a new message to a procedure; returns its answer to that step if it has one. Can be repeated."""
        id, step = request["id"], request.get("step", 0)
        with self._lock:
            for other, (caller, thread) in list(self._running.items()):
                is_over = caller.has_left or time.monotonic() - caller.called_at > SILENCE_SECONDS
                if is_over and not thread.is_alive():
                    del self._running[other]
            if id not in self._running:
                if not step:
                    return {}
                if step > 1 or "message" not in request or self._is_stopped:
                    raise RpcError(Code.NOT_FOUND, "It has been stopped or restarted.")
                if request["procedure"] not in self._procedures:
                    raise RpcError(Code.UNAVAILABLE, "It is still starting.")
                self._begin(id, self._procedures[request["procedure"]])
            caller, thread = self._running[id]
            caller.called_at = time.monotonic()
            if "leaves" in request:
                caller.has_left = True
                return {"runs": True} if thread.is_alive() else {}
            if step > caller.steps:
                caller.steps = step
                caller.messages.put(request["message"])
            if caller.answers and "error" in caller.answers[-1]:
                return caller.answers[-1] if step else {}
            return caller.answers[step - 1] if 0 < step <= len(caller.answers) else {}

    def _begin(self, id: str, procedure: Procedure) -> None:
        caller = Caller()

        def run() -> None:
            try:
                caller.answers.append({"answer": procedure(caller.receive(), caller)})
            except OSError as error:
                caller.answers.append({"error": describe_error(error)})
            except (CopyError, RpcError) as error:
                caller.answers.append({"error": error.message if isinstance(error, RpcError) else str(error)})
            except Exception:
                logger.exception("A procedure for another server has failed")
                caller.answers.append({"error": "It failed unexpectedly; see its log."})

        thread = threading.Thread(target=run, name="conversation", daemon=True)
        self._running[id] = caller, thread
        thread.start()


def _pack(content: dict[str, Any]) -> BytesValue:
    return BytesValue(value=zlib.compress(json.dumps(content).encode(), 1))


def _unpack(message: BytesValue) -> dict[str, Any]:
    return dict(json.loads(zlib.decompress(message.value)))

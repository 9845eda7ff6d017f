"""Gets the state that an activation continues from, and keeps the state that it leaves.

The server stores a state as a whole set of rows followed by *changes*, each of which names the state before it as its
`base`. A worker also caches the objects of the runs that it has served last (`cache.py`).
"""

from __future__ import annotations

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, StateChange
from littlehorse._connection.client_settings import CODE_KEY
from littlehorse.durable.activation.run_state import RELOADED_ROWS_MAX, RunState
from littlehorse.durable.serving.cache import RUNS
from littlehorse.durable.serving.transfer import read_changes
from littlehorse.durable.serving.versions import Version
from littlehorse.durable.state.loading import DamagedRows
from littlehorse.worker.calling.activations import ActivationCall, CannotExecute

_RELOADED_BYTES_MAX = 8 << 10
"""Size up to which a state comes with the next request, so that loading it again costs little."""


def state_for(
    call: ActivationCall, version: Version, request: ActivationRequest, may_read_rows: bool = True
) -> RunState | None:
    """Returns the state that a request names: from the cache, or else from its rows. Raises CannotExecute.

    A cached state that is behind gets the missing changes. Without `may_read_rows`, the function returns None instead
    of calling the server for rows that the request lacks.
    """
    state_id = request.state
    if not state_id:
        if version.refusal:
            raise CannotExecute(version.refusal)
        return RunState(version.program)
    kept = RUNS.take(request.run_id)
    # All programs of one loaded version share `variants`. A state of another version, or of an earlier load, is
    # useless.
    if kept is not None and kept.program.variants is not version.program.variants:
        kept = None
    if kept is not None and kept.id == state_id:
        return kept
    has_all_rows = request.changes and not request.HasField("older")
    if kept is not None and (may_read_rows or any(change.base == kept.id for change in request.changes)):
        if (state := _build(call, version, read_changes(call, request, kept.id), kept)) is not None:
            return state
    elif kept is not None and not has_all_rows:
        RUNS.put(request.run_id, kept)
    return _build(call, version, read_changes(call, request, b""), None) if may_read_rows or has_all_rows else None


def _build(
    call: ActivationCall, version: Version, changes: list[StateChange], kept: RunState | None
) -> RunState | None:
    """Loads a whole state with its changes, or applies changes to the kept state. Returns None if they do not apply."""
    trust = version.trust
    signers = remove_signatures(call, version, changes)
    try:
        if kept is not None and changes[0].base:
            if not kept.catch_up(changes):
                return None
            state = kept
        else:
            state = RunState.load(version.program, changes)
            version.resumed_nodes.add(_node_of(state))
    except DamagedRows as error:
        raise CannotExecute(f"The state of the run cannot be loaded here: {error}") from error
    if trust.keys and signers != {trust.keys[0]}:
        state.must_write_whole = True  # so that the whole state gets signed with the current key
    return state


def remove_signatures(call: ActivationCall, version: Version, changes: list[StateChange]) -> set[str | None]:
    """Checks and removes the signatures of changes, and returns their keys. Raises CannotExecute."""
    trust = version.trust
    signers = {trust.remove_signature(version.program.bundle.code_digest, change) for change in changes}
    if trust.keys and None in signers and not version.accepts_unsigned_rows(call):
        raise CannotExecute(
            f"The run has another version than this worker, and its state is not signed with {CODE_KEY}. Accept it "
            f"with `lh workflows sign {trust.workflow}`, or add the earlier key: {CODE_KEY}=NEW,OLD"
        )
    return signers


def keep(version: Version, state: RunState, run_id: str, result: ActivationResult) -> None:
    """Signs the rows of a result that has a change, and keeps the state for the next activation."""
    if version.trust.keys:
        version.trust.sign_rows(version.program.bundle.code_digest, result.change)
    # These objects may be shared with the worker, whereas loading would make copies. The workflow must behave the same
    # with and without the cache, so the state is not cached unless loading it is too slow (03/E-5151).
    if state.may_differ_from_rows and len(state.heap) <= RELOADED_ROWS_MAX:
        return
    # Shortcuts may end the run without telling any worker. So a small state is cached only at a node from which
    # runs of this version have come back before.
    may_end_unseen = result.allows_shortcuts and state.whole_bytes + state.chain_bytes <= _RELOADED_BYTES_MAX
    if not may_end_unseen or _node_of(state) in version.resumed_nodes:
        RUNS.put(run_id, state)


def _node_of(state: RunState) -> str | None:
    return state.loop.main.node if state.loop.main is not None else None

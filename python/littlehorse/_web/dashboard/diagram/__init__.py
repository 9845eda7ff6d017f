"""The diagram of a workflow or run, as shapes with their positions. The page only draws them.

`flow`, `python_flow` and `labels` reduce a ThreadSpec to the items that people see, and `structure` finds its loops and
its parallel work. `progress` reads a run, and `trail` follows one of its threads through the items, with
`failures`, `rounds` and `counterparts`. `drawing`, `started` and `lanes` turn all that into `blocks`, which `layers`
arranges. `resumable` first gives a resumable WfSpec and its runs the form that these expect. The times and shares in
the diagram of a workflow come from `sample`, `passage` and `statistics`, in that order.

The terms of this folder:

    item    a step, a decision or a group of them, which is drawn as one unit (`flow.Item`)
    flow    the items of one ThreadSpec with the links between them
    plan    a ThreadSpec with its flow, prepared for drawing (`scene.Plan`)
    trail   the way that one thread of a run has taken through a flow
    visit   one execution of a step, which is a NodeRun
    round   one iteration of a loop
    block   a rectangle of shapes; unrelated to the blocks of the compiler
    card    the box of a step; a pill is a box with only a text, and a frame is a box around a block
    lane    a block that stands beside others, such as a parallel thread or a handler
"""

from __future__ import annotations

import re
from typing import Any

from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.diagram.drawing import draw_workflow
from littlehorse._web.dashboard.diagram.scene import Place, Scene
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.run_pages import version_named
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import WfRun

_MARGIN = 16
_CHOICE = re.compile(r"([0-9a-f]{8})-([0-9]{1,10})")


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the diagram of the run `id`, or of the workflow `name` in `version`; no shapes if that was deleted.

    `open` lists what the viewer has opened, closed or picked, as `KEY-NUMBER`. The diagram of a run has the thread
    `thread` in any case.
    """
    scene = Scene(client, dict(map(_choice, query.names("open"))))
    if not query.text("id"):
        id = version_named(query.required_text("name"), query.required_text("version"))
        return shapes_of(Place(scene, client.wf_spec(id)))
    run: WfRun = client.call(RPC.GetWfRun, query.run_id())
    progress = scene.progress(run)
    selected = frozenset(progress.lineage(query.number("thread") or 0))
    return shapes_of(Place(scene, client.wf_spec(run.wf_spec_id), progress, selected))


def shapes_of(place: Place) -> dict[str, Any]:
    """Returns the size of a diagram, the position of its axis, and its shapes in the order of reading."""
    block = draw_workflow(place)
    if block is None:
        return {"width": 0, "height": 0, "axis": 0, "shapes": []}
    axis = block.left + _MARGIN
    size = {"width": axis + block.right + _MARGIN, "height": block.height + 2 * _MARGIN}
    return size | {"axis": axis, "shapes": list(block.placed(axis, _MARGIN))}


def _choice(text: str) -> tuple[str, int]:
    found = _CHOICE.fullmatch(text)
    if found is None:
        raise RequestError(400, "no choice", f"{text[:50]!r} names no part of a diagram.")
    return found[1], int(found[2])

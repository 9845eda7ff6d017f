"""Keeps who holds and who has answered the signed forms of a run (06/E-4701, E-4702)."""

from __future__ import annotations

from collections.abc import Callable

from littlehorse._connection.admin.signed_forms_pb2 import FormSignature
from littlehorse._definitions.signers import SignedForm
from littlehorse.durable.memory.calls import OpenCall, value_of
from littlehorse.durable.values.user_tasks import refused_author_in, signing_rules_in


class SignedForms:
    """The signed forms of one generation of a run."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._forms: dict[OpenCall, SignedForm] = {}
        self._reassignments: dict[OpenCall, int] = {}
        """The times at which open forms leave their users."""

    def __contains__(self, call: OpenCall) -> bool:
        return call in self._forms

    def open(self, call: OpenCall) -> str:
        """Adds a form if it is signed. Returns the reason if nobody could answer it."""
        rules = signing_rules_in(call.node)
        if rules is None:
            return ""
        self._reassign_due_forms()
        form = self._forms[call] = SignedForm(rules)
        task = call.node.user_task
        refusal = form.assign(value_of(task.user_id).str, value_of(task.user_group).str, self._forms.values())
        author = refused_author_in(call.node)
        if author and not refusal and not self.refusal(call, author, ""):  # 06/E-5755
            form.holder = author
        if task.actions and (form.holder or task.actions[0].reassign.HasField("user_id")):
            self._reassignments[call] = self._now_ms() + 1000 * value_of(task.actions[0].delay_seconds).int
        return refusal

    def close(self, call: OpenCall) -> None:
        """Frees the user of a call that has ended, if it is a signed form."""
        if call in self._forms:
            self._reassign_due_forms()
            self._reassignments.pop(call, None)
            self._forms[call].holder = ""

    def clear(self) -> None:
        """Forgets all forms, because the run continues as new."""
        self._forms.clear()
        self._reassignments.clear()

    def holder_of(self, call: OpenCall) -> str:
        """Returns the user to whom a form is assigned; empty if it is offered to its group."""
        self._reassign_due_forms()
        return self._forms[call].holder

    def refusal(self, call: OpenCall, user: str, actor: str) -> str:
        """Returns why the server would refuse this answer; empty if it would not."""
        self._reassign_due_forms()
        return self._forms[call].restriction(self._forms.values()).refusal(user, actor)

    def sign(self, call: OpenCall, user: str, actor: str) -> FormSignature:
        """Records an accepted answer."""
        self._forms[call].sign(user, actor, self._now_ms())
        return self._forms[call].signature

    def _reassign_due_forms(self) -> None:
        for call, due_ms in sorted(self._reassignments.items(), key=lambda item: item[1]):
            if due_ms <= self._now_ms():
                del self._reassignments[call]
                owner = call.node.user_task.actions[0].reassign
                user = value_of(owner.user_id).str
                self._forms[call].assign(user, value_of(owner.user_group).str, self._forms.values())

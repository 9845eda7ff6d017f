"""Says for each signature of a case how the arguments of the later calls compare with it (06/E-8124, E-8126).

Each call is listed once, with the latest signature before it, so the size of the result is linear.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC
from itertools import chain
from typing import Literal, NamedTuple, TypedDict

from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.client.catalog.later_calls.approvals import Approval, Target
from littlehorse.client.catalog.later_calls.matching import Finding, Matcher, Status
from littlehorse.client.catalog.later_calls.parts import is_number, shortened
from littlehorse.client.catalog.later_calls.reading import CaseCalls, Gap, RecordedCall
from littlehorse.client.catalog.later_calls.rejections import Rejections
from littlehorse.client.catalog.later_calls.sentences import (
    Example,
    argument_text,
    call_text,
    prefill_text,
    rival_text,
    sentence,
    value_text,
)

type Outcome = Literal["different", "mixed", "inconclusive", "only_seen_values", "no_calls"]


class ComparedArgument(TypedDict):
    """A number, a text, a flag or a file in the arguments of a call."""

    name: str
    value: object
    status: Status
    equal_to: list[str]


class ComparedCall(TypedDict):
    """A call after a signature. `seen_in` has the forms that had its seen values."""

    call: str
    run: str
    time: str
    seen_in: list[str]
    arguments: list[ComparedArgument]


class UnusedValue(TypedDict):
    """A part of a shown value or of an answer that equals no later argument."""

    name: str
    value: object


class Verdict(TypedDict):
    """The fields of an exported signature that concern later calls."""

    later_calls_verdict: Outcome
    later_calls_summary: str
    unused_by_later_calls: list[UnusedValue] | None
    later_calls: list[ComparedCall]


class SeenValues(NamedTuple):
    """What the comparison needs of a signature. Without `values`, it covers no call, for the given `reason`."""

    time_ms: int
    form: str
    signer: str
    values: dict[str, object] | None
    reason: str = ""
    lists_calls: bool = True
    """False for the signature of a rerun, which the export of this case does not have."""
    replaced_prefill: dict[str, object] | None = None
    run: str = ""
    opened_ms: int | None = None
    """When its form opened; None if that is no longer stored."""
    rejected: dict[str, object] | None = None
    """The shown values, if the answer is a rejection."""

    @property
    def since_ms(self) -> int:
        """The time from which calls concern it."""
        return self.time_ms if self.opened_ms is None else self.opened_ms


@dataclass(slots=True)
class _Rest:
    """Sums up the calls from some time until the end. Each collection has the earliest example last."""

    count: int = 0
    passed: set[Hashable] = field(default_factory=set)
    by_status: defaultdict[Status, list[Example]] = field(default_factory=lambda: defaultdict(list))
    """The arguments that are not `seen`."""
    firsts: dict[tuple[Status, bool], dict[Target, Example]] = field(default_factory=dict)
    """The first of them for each call and place, by their status and by whether they are numbers."""
    unstored: dict[str, None] = field(default_factory=dict)
    """The names of the calls whose arguments cannot be read."""
    seen: dict[Target, tuple[RecordedCall, list[Finding]]] = field(default_factory=dict)
    by_approval: defaultdict[Approval, list[Example]] = field(default_factory=lambda: defaultdict(list))
    counts: Counter[Hashable] = field(default_factory=Counter)
    """Those of the calls that have not failed, by their names and values."""
    equal_calls: dict[Hashable, str] = field(default_factory=dict)
    """Names those that were made several times."""
    has_equal_empty_calls: bool = False
    """Whether one of these has no values, so that no form can have shown how often it is due."""

    def _count(self, call: RecordedCall, findings: list[Finding]) -> None:
        if call.has_failed or call.arguments is None or any(it.status == "unknown" for it in findings):
            return
        identity = call.name, frozenset((it.leaf.path, it.leaf.key) for it in findings)
        self.counts[identity] += 1
        if (count := self.counts[identity]) > 1:
            self.equal_calls[identity] = f"{count} times {call_text(call, findings)}"
            self.has_equal_empty_calls |= not findings

    def prepend(self, call: RecordedCall, findings: list[Finding], left: list[Finding]) -> None:
        self.count += 1
        self._count(call, findings + left)
        self.passed.update(it.leaf.key for it in (*findings, *left) if it.status != "unknown")
        if call.arguments is None:
            self.unstored[call.name] = None
        seen: dict[Target, list[Finding]] = {}
        for it in reversed(findings):
            if it.status == "seen":
                seen.setdefault(it.target, []).append(it)
                continue
            self.by_status[it.status].append((call, it))
            group = self.firsts.setdefault((it.status, is_number(it.leaf)), {})
            group.pop((call.name, it.leaf.place), None)
            group[call.name, it.leaf.place] = call, it
        self.seen.update((target, (call, found)) for target, found in seen.items())
        for it in reversed([*findings, *left]):
            for approval in it.concerns if it.status == "seen" else ():
                self.by_approval[approval].append((call, it))

    def texts(self, status: Status) -> Iterator[str]:
        """Names the arguments with a status. Each place comes first once, so that a batch hides no other call."""
        groups = (self.firsts.get((status, is_amount), {}) for is_amount in (True, False))
        firsts = chain.from_iterable(reversed(it.values()) for it in groups)
        others = (
            (call, it)
            for call, it in reversed(self.by_status[status])
            if self.firsts[status, is_number(it.leaf)][call.name, it.leaf.place][1] is not it
        )
        return map(argument_text, chain(firsts, others))


def compare(signatures: Sequence[SeenValues], case: CaseCalls) -> list[Verdict]:
    """Returns a verdict for each signature."""
    gaps = [*case.gaps, Gap(case.start_ms - 1, "the run has been deleted")]
    gap, matcher, rejections = max(gaps, key=lambda it: it.until_ms), Matcher(), Rejections()
    listed: list[list[ComparedCall]] = [[] for _ in signatures]
    approvals = [
        None if it.values is None else Approval(it.form, it.signer, it.values, it.replaced_prefill or {})
        for it in signatures
    ]
    findings: dict[int, tuple[list[Finding], list[Finding]]] = {}
    # A step begins in the same millisecond as the answer that has led to it.
    events = [(it.time_ms, False, number) for number, it in enumerate(signatures)]
    events = sorted(events + [(it.time_ms, True, number) for number, it in enumerate(case.calls)])
    latest: list[ComparedCall] = []
    named: list[tuple[RecordedCall, str]] = []
    seen_below = _seen_below(signatures, approvals)
    for time_ms, is_call, number in events:
        if is_call:
            call = case.calls[number]
            found = list(matcher.match(call.name, call.arguments or {}, call.has_failed))
            _note_doubts(call, found, rejections)
            own, left = findings[number] = _split(found, seen_below.get(call.child, {}))
            latest.append(_listed(call, own + left))
            named.append((call, call_text(call, found)))
        elif time_ms >= case.start_ms:
            latest = listed[number] if signatures[number].lists_calls else latest
            if approval := approvals[number]:
                matcher.add(approval)
            elif rejected := signatures[number].rejected:
                rejections.add(signatures[number].signer, rejected)
    rest, verdicts = _Rest(), {}
    bypassed = [it.id for it in case.unanswered if named and it.opened_ms <= named[-1][0].time_ms]
    for time_ms, is_call, number in reversed(events):
        if is_call:
            rest.prepend(case.calls[number], *findings[number])
            continue
        seen, later = signatures[number], rest if time_ms >= case.start_ms else _Rest()
        missing = gap.reason if time_ms <= gap.until_ms or seen.since_ms < gap.until_ms else ""
        reasons = sentence("Called while the form was open", _calls_while_open(seen, named))
        reasons += sentence("Another form of this case has no answer", bypassed if later.count else ())
        reasons += [seen.reason] if seen.reason else []
        verdicts[number] = _verdict(later, approvals[number], missing, reasons, listed[number])
    return [verdicts[number] for number in range(len(signatures))]


def _note_doubts(call: RecordedCall, findings: list[Finding], rejections: Rejections) -> None:
    """Tells the signatures that a call concerns what speaks against it."""
    keys, opponent = {it.leaf.key for it in findings}, rejections.opponent_of(findings)
    by_approval: defaultdict[Approval, list[Finding]] = defaultdict(list)
    for it in findings:
        for approval in it.concerns:
            by_approval[approval].append(it)
    for approval, own in by_approval.items():
        approval.note_rivals(call.name, keys)
        for leaf in approval.names.doubtful(it.leaf for it in own):
            found = Finding(leaf, (call.name, leaf.place), "seen", approval.paths_of(leaf.key))
            approval.swaps[argument_text((call, found))] = None
        if opponent is not None:
            approval.opposed_calls[f"{call.name}, whose values {opponent} has rejected"] = None


def _calls_while_open(seen: SeenValues, named: list[tuple[RecordedCall, str]]) -> Iterator[str]:
    """Names the calls from the opening of a form until its signature. `named` has all calls, ordered by time."""
    first, end = (bisect_left(named, ms, key=lambda it: it[0].time_ms) for ms in (seen.since_ms, seen.time_ms))
    for number in range(first, end):
        call, text = named[number]
        # The form's own run, and those above it, may have started in the millisecond of the opening.
        if not (call.child and f"{seen.run}_".startswith(f"{call.child}_")):
            yield text


def _seen_below(
    signatures: Sequence[SeenValues], approvals: list[Approval | None]
) -> dict[str, dict[Hashable, Approval]]:
    """Returns for each child the values in its signatures and in those of its descendants."""
    found: dict[str, dict[Hashable, Approval]] = {}
    for seen, approval in zip(signatures, approvals, strict=True):
        run = seen.run
        while approval and "_" in run:
            found.setdefault(run, {}).update(dict.fromkeys(approval.places, approval))
            run = run.rpartition("_")[0]
    return found


def _split(findings: Iterable[Finding], below: dict[Hashable, Approval]) -> tuple[list[Finding], list[Finding]]:
    """Returns the findings that concern earlier signatures, and those that are left to the signatures of a child.

    `below` has the values of these. Such a child may also get a value again, because its own calls are compared.
    """
    own, left = [], []
    for it in findings:
        if approval := below.get(it.leaf.key):
            left.append(it._replace(status="seen", equal_to=approval.paths_of(it.leaf.key)))
        elif below and it.status == "repeated":
            left.append(it._replace(status="seen"))
        else:
            own.append(it)
    return own, left


def _listed(call: RecordedCall, findings: list[Finding]) -> ComparedCall:
    arguments = [
        ComparedArgument(name=it.leaf.path, value=shortened(it.leaf), status=it.status, equal_to=list(it.equal_to))
        for it in sorted(findings, key=lambda it: it.status == "seen")
    ]
    if call.arguments is None:
        arguments = [ComparedArgument(name="content", value=None, status="unknown", equal_to=[])]
    time = from_milliseconds(call.time_ms).ToDatetime(tzinfo=UTC).isoformat(timespec="milliseconds")
    forms = dict.fromkeys(approval.id for it in findings for approval in it.seen_in)
    return ComparedCall(call=call.name, run=call.run, time=time, seen_in=list(forms), arguments=arguments)


def _verdict(rest: _Rest, own: Approval | None, missing: str, reasons: list[str], calls: list[ComparedCall]) -> Verdict:
    """Sums up the later calls. `missing` says why some cannot be read, and `reasons` are other doubts."""
    differences = sentence("No signature covers", rest.texts("unseen"))
    differences += sentence("Passed more often than seen", rest.texts("repeated"))
    differences += sentence("Seen only in other forms", _passed_over(rest, own) if own else ())
    mixed = sentence("Seen, but not at one position of one form", rest.texts("mixed"))
    unknown = chain(rest.texts("unknown"), (f"the content of {name}" for name in reversed(rest.unstored)))
    gaps = sentence("Masked or not stored, and so not compared", unknown)
    gaps += [f"Not all later calls were compared, because {missing}."] if missing else []
    unused = None if gaps or own is None else own.unused(rest.passed)
    doubts, facts = [*gaps, *reasons], []
    if own and rest.count:
        facts = sentence("Seen in this form", _own_arguments(rest, own))
        omissions = sentence("No later call has got", map(value_text, unused or ()))
        (doubts if own.has_unused_rival(rest.passed) else facts).extend(omissions)
        doubts += _doubts_about_use(rest, own, {it.place for it in unused or ()})
    (doubts if rest.has_equal_empty_calls else facts).extend(sentence("Equal calls", rest.equal_calls.values()))
    outcome: Outcome = "different" if differences else "mixed" if mixed else "inconclusive"
    if not (differences or mixed or doubts):
        outcome = "only_seen_values" if rest.count else "no_calls"
        claim = "Each argument equals a value that a signer has seen or entered."
        facts.insert(0, claim if rest.count else "No call has followed.")
    values = None if unused is None else [UnusedValue(name=it.path, value=shortened(it)) for it in unused]
    return Verdict(
        later_calls_verdict=outcome,
        later_calls_summary=" ".join([*differences, *mixed, *facts, *doubts]),
        unused_by_later_calls=values,
        later_calls=calls,
    )


def _passed_over(rest: _Rest, own: Approval) -> Iterator[str]:
    """Names a value, a number if possible, of each target that has got only the values of other signatures.

    In a batch, each signature has a call of its own, so there is no such target.
    """
    for target, (call, found) in rest.seen.items():
        if target not in own.targets:
            yield argument_text((call, max(found, key=lambda it: (it.leaf.key not in own.places, is_number(it.leaf)))))


def _own_arguments(rest: _Rest, own: Approval) -> Iterable[str]:
    """Names the arguments that a signature has, with its own names for them, numbers first."""
    in_order = reversed(rest.by_approval[own])
    examples = sorted(in_order, key=lambda it: not is_number(it[1].leaf))
    named = ((call, it._replace(equal_to=own.paths_of(it.leaf.key))) for call, it in examples)
    return dict.fromkeys(map(argument_text, named))


def _doubts_about_use(rest: _Rest, own: Approval, unused_places: set[str]) -> list[str]:
    """Returns the doubts about the calls that have got values of a signature (06/E-8126, E-8129)."""
    rivals = (rival_text(call, leaves) for call, leaves in own.rivals if leaves[0].place not in unused_places)
    replaced = (prefill_text(it) for it in own.replaced if it.key in rest.passed)
    return [
        *sentence("Called despite a rejection", own.opposed_calls),
        *sentence("Called more often than any one person has signed", own.repeated_calls),
        *sentence("Possibly swapped, because the names do not match", own.swaps),
        *sentence("Called with another value of the same kind", rivals),
        *sentence("A call has got a prefill that the signer had replaced", replaced),
        *sentence("Masked in this export, and so not compared", map(value_text, own.masked)),
    ]

"""Protects the exceptions that one application raises and another catches (02/E-4262).

If billing renames `Declined`, the shop's `except Declined` silently stops matching. Neither application can read the
other's code, so each describes its side in its stored schemas. A function lists under `exceptions` the classes that its
source leads to, and a caller lists under `caught` the classes that it names. A deployment compares the two lists. A run
matches classes by their names without modules (03/E-1311), and so does this check.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NotRequired, TypedDict

from littlehorse._text.class_names import class_name, loaded_class, other_class_names
from littlehorse._values.raised.writer import attributes_of
from littlehorse.durable.definitions import AnyDefinition
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.durable.deploying.check.names import last_names, reached_classes, without_module


class RaisedClass(TypedDict):
    """What a caller may rely on in an exception class."""

    names: list[str]
    """The names of the class and its bases, and all their aliases, without modules."""
    attributes: list[str]
    aliases: NotRequired[list[list[str]]]
    """For the class and each base that has aliases: its full name, followed by the full names of the aliases."""


Raised = Mapping[str, RaisedClass]
"""The exceptions of a function, by the names of their classes."""

Caught = Mapping[str, list[str]]
"""For each exception class that a workflow names, the attributes that the workflow may read."""


def raised_by(definition: AnyDefinition, callees: Iterable[AnyDefinition] = ()) -> Raised:
    """Describes the exceptions that the source of a function, or of its `callees`, leads to."""
    functions = [member.function for member in (definition, *callees)]
    classes = reached_classes(functions, str(definition.__module__).partition(".")[0]).values()
    return {
        class_name(cls): _described(cls) for cls in sorted(classes, key=class_name) if issubclass(cls, BaseException)
    }


def _described(cls: type) -> RaisedClass:
    names = {name for base in cls.__mro__ if base.__module__ != "builtins" for name in last_names(base)}
    described = RaisedClass(names=sorted(names), attributes=sorted(attributes_of(cls)))
    own = [base for base in cls.__mro__ if base.__module__ != "builtins"]
    if aliases := [[class_name(base), *others] for base in own if (others := other_class_names(base))]:
        described["aliases"] = aliases
    return described


def current_names(raised: Raised) -> dict[str, list[str]]:
    """Maps each alias of an exception class to the other names of that class.

    A worker of an earlier release still raises the class under its old name, which is now an alias. The server uses
    this table to add the new name to such an exception (04/E-5450).
    """
    renamed = (names for cls in raised.values() for names in cls.get("aliases", ()))
    return {alias: [name for name in names if name != alias] for names in renamed for alias in names[1:]}


def former_names(caught: Caught, raised: Raised) -> dict[str, list[str]]:
    """Maps each other name under which a task may raise a caught class to the caller's names for it (04/E-5450).

    The class may have been renamed in the caller or in the owner, so the aliases of both sides count. The worker that
    raises it may run a release without any alias.
    """
    classes = [[name] for name in raised] + [names for cls in raised.values() for names in cls.get("aliases", ())]
    found: dict[str, set[str]] = {}
    for catcher in caught:
        cls = loaded_class(catcher)
        own_words = last_names(cls) if cls else {without_module(catcher)}
        for names in classes:
            words = set(map(without_module, names))
            module = names[0].rpartition(".")[0]
            # A word is a class name without its module. Both sides mean the same class if they share any word.
            for word in (words | own_words) - {without_module(catcher)} if words & own_words else ():
                found.setdefault(f"{module}.{word}", set()).add(catcher)
    return {name: sorted(found[name]) for name in sorted(found)}


def exception_changes(caught: Caught, old: Raised, new: Raised, exists: Callable[[str], bool]) -> Iterator[Problem]:
    """Yields the exceptions that a caller would no longer catch, and the attributes that it could no longer read.

    `old` and `new` are the exceptions of the callee before and after the change. A class that is missing from `new` is
    no problem if it still `exists` in the program: the callee has only stopped raising it.
    """
    for catcher, read in caught.items():
        word = without_module(catcher)
        for name, before in old.items():
            if word not in before["names"]:
                continue
            subject = f"exception {name}"
            successors = [after for after in new.values() if without_module(name) in after["names"]]
            if not successors and without_module(name) == word and not exists(name):
                text = "no class has this name any more, so the run would not catch its successor"
                yield Problem(subject, text, f"Keep the old name beside the class: `{word} = NewName`")
            for after in successors:
                if word not in after["names"]:
                    text = f"it is no longer a {word}, so the run would not catch it"
                    yield Problem(subject, text, "Keep that base class or alias")
                for attribute in sorted(set(read).intersection(before["attributes"]).difference(after["attributes"])):
                    text = f"it no longer has the attribute {attribute}, which the run may read"
                    yield Problem(subject, text, "Keep setting it")

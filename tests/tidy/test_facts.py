"""Only `runs/fallback` reads meaning out of a message or a generated name. Other modules read stored facts."""

from __future__ import annotations

import re

import pytest

from tests.tidy.source import relative, text, tracked

FALLBACK = ("python/littlehorse/_runs/fallback/", "rust/lh_machine/src/node/error_text.rs")
"""The machine needs a line of the traceback of other SDKs for the contract's message of a failure."""
ALLOWED = {
    "_connection/trouble.py": "gRPC's library reports the reason of a failed connection only as text",
    "NOT_SENT": "the same, for a call that was never sent",
    "shard/store_errors.py": "so does RocksDB, whose errors this module converts to classes",
    "shard/table_check.py": "the same, for the log of its repair",
    "_RESTORE_ADVICE": "only keeps our own advice from being given twice",
    "in repr(cls.__pydantic_core_schema__)": "Pydantic's schema has no stable structure",
    "in repr(annotation)": "the result decides on shortcuts, so a finer test would change the digests of released code",
    "NO_LEADER": "a fixed refusal of our servers, of which older ones give no reason",
    "REPEAT": "the same, between the servers of a cluster during a backup",
    "empty_command().message": "the same, for a command that an older leader does not know",
    "status.message() == EMPTY_KEY": "the same, for a field that it does not know",
    'rejection == f"WfRun ': "the whole rejection of a repair's own command, with the id that the repair has chosen",
    "failure.message == TIMED_OUT": "the machine's own constant, at a node that it has abandoned itself",
    "strip_prefix(TASK_FAILED)": "the machine's own prefix, which it removes to store the original message",
    "-ENTRYPOINT": "02/V-8 defines that name, which has the release",
    "node_name.split_once('-')": "`title_of`, the machine's only reader of the names that SDKs generate",
    "node_name.starts_with('@')": "03/E-1101 defines these names",
    "worker/hand_back.py": "a worker recognises its own reports by a constant: an attempt has no other field for that",
    "_definitions/spec_schemas.py": "09/PY-60b defines the name `task-NAME`, and a variable confirms it",
    "reason.removeprefix(f": "only keeps our own `not a valid Order` from being said twice",
    'removeprefix(f"not a valid': "the same",
    "first = reason.partition": "only decides whether a sentence can begin with a capital",
    "_OF_SENDERS": "the stored code of earlier releases passes nothing but this label",
    "return error.name or": "CPython names the variable of an UnboundLocalError only in its text",
    "_cli/parser.py": "argparse reports only text",
    "pydantic_ai/task_per_call/agent_steps.py": "so does Pydantic AI",
}
"""Parts of the lines that may match a text, with their file, and the reasons. None reads what a user has written."""

_TEXT = r"(?:details\(\)|\brejection\b|\.(?:error_|last_)?message\b|\.told\b|\.node_name\b|\.thread_spec_name\b)"
_READING = re.compile(
    "|".join(
        (
            rf'{_TEXT}(?: or "")?\)?\.(?:startswith|endswith|removeprefix|removesuffix|r?partition|r?split)\(',
            rf'(?:"|\b[A-Z_]{{3,}}|{_TEXT}) (?:not )?in \(?[\w.\[\]-]*{_TEXT}',
            r'(?:details\(\)|\.(?:error_|last_)?message|rejection) [=!]= (?:f?"[^"]|[A-Z_]{3,}\b)',
            rf"\.(?:match|fullmatch|search|findall|sub)\([^()]*{_TEXT}",
            # The server's own phrases, and the parts of generated names.
            r"(?:with\(|prefix\(|suffix\(|partition\(|compile\()r?f?[\"'][^\"']*"
            r"(?:Child WfRun|Child thread|Task execution|The WfRun|Couldn't find|Invalid value|-INTERNAL|-TASK|_on-"
            r"|-branch-|-ENTRYPOINT)",
            r"(?:str\(error\)|\b(?:message|details))\.(?:starts|ends)with\(",
            r'(?:"|\b[A-Z_]{3,}) (?:not )?in \(?(?:str\(error\)|(?:message|details)\b)',
            # A name that is put together to compare it, or that of the jobs of a task.
            r'name\b\)? [=!]= f"|f"[^"]*" [=!]= [\w.]*name\b|(?:with|prefix)\(f?"task-',
            # Words for people, which a caller or another module has written.
            r"\b(?:what|reason|refusal|sentence)\.(?:startswith|endswith|removeprefix|r?partition|r?split)\(",
            r"str\(error\)\.(?:removeprefix|r?partition|r?split)\([^)]",
            r"with\(OF_|\bOF_[A-Z_]+ in ",
            # Why a server has failed, an error of a library, and the text of an object.
            r'(?:"|\)|\b[A-Z_]{3,}|\b(?:mark|sign|part)) (?:not )?in \(?'
            r"(?:repr\(|(?:failure|cause|error|reason|lowered|details)\b(?![\[.(]))",
            r"\.(?:search|match|fullmatch|split)\((?:failure|cause)\b",
        )
    )
)
_TYPESCRIPT = re.compile(
    r"\b(?:message|told|refusal|cause|node|nodeName)\??\.(?:startsWith|endsWith|includes|match|search|replace|split)"
    r"|\.(?:test|exec)\([\w.?]*\b(?:message|told|refusal|cause|node|nodeName)\)|-INTERNAL|-TASK|Child WfRun"
)
_RUST = re.compile(
    r"\b(?:message(?:\(\))?|node_name|thread_spec_name)\.(?:starts_with|ends_with|contains|strip_|r?split|r?find)"
    r"|\.message(?:\(\))? [=!]= (?:\"|[A-Z_]{3,}|\w+\(\))"
    r"|\b(?:self\.0|error\.0|reason|failure|to_string\(\))\.(?:starts_with|ends_with|contains)\((?:\"|[A-Z_]{3,})"
)
_PATTERNS = {".py": _READING, ".ts": _TYPESCRIPT, ".tsx": _TYPESCRIPT, ".rs": _RUST}
_HINTS = re.compile(
    r"details|message|told|_name|OF_|with\(|fix\(|partition\(|compile\(|str\(e|rej|refusal|cause|node|-[IT]|Child"
    r"|name\b|split\(|repr\(|failure|error|reason|lowered|contains\("
)


def reads_a_text(line: str, suffix: str) -> bool:
    """Returns whether a line of a file with this suffix matches a message or a generated name."""
    return bool(_HINTS.search(line) and _PATTERNS[suffix].search(line))


@pytest.mark.parametrize(
    ("suffix", "line"),
    [
        (".py", 'if "frozen Variable" in (error.details() or ""):'),
        (".py", "if thread.error_message.startswith(_CANCELLED):"),
        (".py", 'found = _MISSING.fullmatch(error.details() or "")'),
        (".py", "if conflict.message == SENT_BEFORE:"),
        (".py", "if str(error).endswith(AGAIN):"),
        (".py", 'return name.endswith("-INTERNAL")'),
        (".py", 'number = node.node_name.partition("-")[0]'),
        (".py", 'is_job = task.source.wf_spec_id.name == f"task-{task.task_def_id.name}"'),
        (".py", 'if workflow.startswith("task-"):'),
        (".py", 'if what.rpartition(" ")[2] in self._unchecked_events:'),
        (".py", "return OLDER_COPY in failure or LOST_WRITES in failure"),
        (".py", "if os.strerror(errno.ENOSPC) in failure:"),
        (".py", "found = _PANIC.search(failure)"),
        (".py", "if _TLS_REFUSED in error:"),
        (".py", "if any(mark in repr(annotation) for mark in marks):"),
        (".rs", "self.0.ends_with(OLDER_COPY)"),
        (".tsx", "error.message.replace(/^Couldn't find/, '')"),
        (".ts", "return /cancelled/.test(problem.told);"),
        (".rs", 'if failure.message.starts_with("The WfRun") {'),
        (".rs", "node_name.ends_with(SUFFIX)"),
    ],
)
def test_the_check_finds_each_form(suffix: str, line: str) -> None:
    assert reads_a_text(line, suffix)


def test_only_the_fallback_reads_messages_and_generated_names() -> None:
    """Store the fact in the outcome of the run, the source of the WfSpec or the reason of the refusal instead."""
    found = [
        f"{name}:{number}: {line.strip()}"
        for path in tracked(*_PATTERNS)
        if re.match(r"python/|rust/lh_(machine|core|python)/src/", name := relative(path))
        if not name.startswith(FALLBACK) and not re.search(r"/tests?/|tests?\.rs$", name)
        for number, line in enumerate(text(path).partition("#[cfg(test)]")[0].splitlines(), 1)
        if reads_a_text(line, path.suffix)
    ]
    assert not [line for line in found if not any(it in line for it in ALLOWED)]
    assert not [it for it in ALLOWED if not any(it in line for line in found)], "these exceptions are needless"

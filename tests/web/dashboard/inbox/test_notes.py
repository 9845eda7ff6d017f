"""The Markdown in notes becomes a few harmless elements, and everything else stays text."""

from __future__ import annotations

import pytest

from littlehorse._web.dashboard.forms.agent_forms import has_literal_notes
from littlehorse._web.dashboard.forms.markdown import MARKDOWN_CHARS_MAX, Element, parse_markdown, plain_text
from littlehorse.model import UserTaskRun


def outline(part: Element | str) -> str:
    if isinstance(part, str):
        return part
    attribute = part.get("href", part.get("number"))
    return f"{part['tag']}{f'={attribute}' if attribute else ''}{{{''.join(map(outline, part['parts']))}}}"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Pay **900** *today* or _never_, `a*b*`", "p{Pay strong{900} em{today} or em{never}, code{a*b*}}"),
        ("# Invoice\nline 1\r\nline 2\n\n> said", "h2{Invoice}p{line 1\nline 2}blockquote{said}"),
        ("- tea\n* 2 cups\n\n3. third\n7. seventh", "ul{li{tea}li{2 cups}}ol{li=3{third}li=7{seventh}}"),
        ("| a | b |\n|---|--:|\n| 1 | x\\|y |", "table{tbody{tr{th{a}th{b}}tr{td{1}td{x|y}}}}"),
        ("```json\n**a**\n\n- b\n```\nend", "pre{**a**\n\n- b}p{end}"),
        ("[the order](https://a.example/x_(1))", "p{a=https://a.example/x_(1){the order}}"),
        ("(See http://a.example/_b_?c=1.)", "p{(See a=http://a.example/_b_?c=1{http://a.example/_b_?c=1}.)}"),
        ("**https://a.example/b**", "p{strong{a=https://a.example/b{https://a.example/b}}}"),
        ("![scan](https://a.example/scan.png)", "p{a=https://a.example/scan.png{scan}}"),
    ],
)
def test_markdown_becomes_elements(text: str, expected: str) -> None:
    """06/E-5745."""
    assert "".join(map(outline, parse_markdown(text))) == expected


@pytest.mark.parametrize(
    "text",
    [
        "<img src=x onerror=alert(1)> <b>bold</b> &lt;",
        "[a](javascript:alert(1)) [b](data:text/html,x) [c](//a.example) [d](/api/logout)",
        "[bank](https://bank.example@other.example) https://bank.example\\@other.example",
        "- 500 euros\n> 1000 euros\n# 4711",
        "2*3*4 * 5, order_line_id, __init__, DE02 **** **** 2051, SHOP\\ann, \\\\server\\share",
        "| no | table |",
        "**a** " * (MARKDOWN_CHARS_MAX // 6 + 1),
    ],
    ids=range(7),
)
def test_other_text_stays_as_it_is(text: str) -> None:
    """06/E-5746."""
    assert parse_markdown(text) == [{"tag": "p", "parts": [text]}]


def test_a_card_has_the_words_without_the_markup() -> None:
    assert plain_text("# Invoice\nSee [it](https://a.example), **now**.\n* a\n* b") == "Invoice: See it, now. a b"


def test_a_card_leaves_out_a_table() -> None:
    assert plain_text("Pay this:\n\n| a | b |\n|---|---|\n| 1 | 2 |\n\nThanks.") == "Pay this: Thanks."


def test_the_call_of_an_agent_is_no_markdown() -> None:
    """06/E-5746: its approver must see the exact arguments."""
    call = 'send(text="[a](https://a.example) **b**")'
    assert has_literal_notes(UserTaskRun(user_task_def_id={"name": "support-approval"}, notes=call))
    assert not has_literal_notes(UserTaskRun(user_task_def_id={"name": "payment-approval"}, notes="Pay **900**"))

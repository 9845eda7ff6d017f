"""Writes a message in the format of each kind of receiver, within its limits.

Titles and errors contain the text of users. No format lets it mention people, hide a link or become markup.
"""

from __future__ import annotations

import hashlib
import html
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Any
from urllib.parse import parse_qs, quote, urlsplit

from littlehorse._server.notifications.message import PROBLEMS_MAX, Message, Paragraph, plain_text
from littlehorse._server.notifications.problem import Topic
from littlehorse._values.converter import dump_json

Json = dict[str, Any]

# Limits of the receivers: for one text in UTF-16 units, for a whole request in bytes.
SLACK_TEXT_MAX, SLACK_BYTES_MAX = 3_000, 12_000
DISCORD_TEXT_MAX = 2_000
TEAMS_BYTES_MAX = 24_000  # 28 KB, including what Teams adds
GOOGLE_CHAT_BYTES_MAX = 30_000
PAGERDUTY_SUMMARY_MAX = 1_024
# Chat systems show the title in the notification of a device.
TITLE_MAX = 200

_LINK_TEXT = "Open the dashboard"
_DISCORD_WITHOUT_PREVIEWS = 1 << 2
_DISCORD_MARKUP = re.compile(r"[\\*_~`|<>\[\]#@:-]")
# The first character of <!channel>, <users/all>, <URL|label>, @all, [label](URL) and {{DATE(…)}}.
_MENTION_OR_LINK = re.compile(r"<(?=[!@#]|users/|[a-z]{1,20}:)|(?<!\w)@(?=\w)|\](?=\()|\{(?=\{)", re.IGNORECASE)
_ZERO_WIDTH_SPACE = "\u200b"
_PAGERDUTY_KEY = re.compile(r"[A-Za-z0-9]{32}")


class Format(StrEnum):
    """Formats of the messages to a URL."""

    SLACK = "slack"
    TEAMS = "teams"
    DISCORD = "discord"
    GOOGLE_CHAT = "google-chat"
    PAGERDUTY = "pagerduty"
    JSON = "json"


def format_of(url: str) -> Format:
    """Returns the format that the service at a URL needs."""
    parts = urlsplit(url)
    host = f".{parts.hostname}"
    # Slack's other paths start workflows, which read `text`; so does Discord's path for Slack's format.
    if host in (".hooks.slack.com", ".hooks.slack-gov.com") and parts.path.startswith("/services/"):
        return Format.SLACK
    if host.endswith((".discord.com", ".discordapp.com")) and not parts.path.endswith("/slack"):
        return Format.DISCORD
    if host.endswith((".webhook.office.com", ".logic.azure.com", ".api.powerplatform.com")):
        return Format.TEAMS
    if host == ".chat.googleapis.com":
        return Format.GOOGLE_CHAT
    return Format.PAGERDUTY if host in (".events.pagerduty.com", ".events.eu.pagerduty.com") else Format.JSON


def requests_for(format: Format, url: str, message: Message) -> list[tuple[str, bytes]]:
    """Returns the URL and the body of each request. A message that is too large describes fewer problems."""
    if format is Format.PAGERDUTY:
        return [(target, _encode(event)) for target, event in _pagerduty(url, message)]
    write, fits = _WRITERS[format]
    for paragraphs in _shorter_versions(message):
        content = write(message, paragraphs)
        if fits(content):
            break
    return [(url, _encode(content))]


def _shorter_versions(message: Message) -> Iterator[list[Paragraph]]:
    """Yields the paragraphs for ever fewer problems. The last problem loses its own link before it is left out."""
    for count in range(min(len(message.described), PROBLEMS_MAX), 0, -1):
        yield message.paragraphs(count)
    # The link alone may be too long: it contains the cause, in which one encoded letter can take twelve characters.
    yield [replace(paragraph, url=message.dashboard) for paragraph in message.paragraphs(1)]
    yield message.paragraphs(0)


def _json(message: Message, paragraphs: Sequence[Paragraph]) -> Json:
    problems = [
        {
            "topic": problem.topic.value,
            "title": problem.title,
            "text": problem.text,
            "since_ms": problem.first_ms,
            "url": paragraph.url,
        }
        for paragraph in paragraphs
        if (problem := paragraph.problem)
    ]
    # Mattermost, Rocket.Chat and others show `text`, each with a syntax of its own.
    content = {"text": _inert(plain_text(paragraphs)), "tenant": message.tenant, "problems": problems}
    if message.recipient:
        content |= {"title": _inert(message.title), "recipient": message.recipient, "address": message.address}
    return content


def _slack(message: Message, paragraphs: Sequence[Paragraph]) -> Json:
    blocks: list[Json] = []
    for paragraph in paragraphs:
        text = html.escape("\n".join(paragraph.lines), quote=False)
        blocks.append({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": False}})
        if link := _link(paragraph):
            markup = f"<{html.escape(link, quote=False)}|{_LINK_TEXT}>"
            blocks.append({"type": "section", "text": {"type": "mrkdwn", "text": markup, "verbatim": True}})
    return {"text": html.escape(_shortened(message.title, TITLE_MAX), quote=False), "mrkdwn": False, "blocks": blocks}


def _fits_slack(content: Json) -> bool:
    longest = max(_length(block["text"]["text"]) for block in content["blocks"])
    return longest <= SLACK_TEXT_MAX and len(_encode(content)) <= SLACK_BYTES_MAX


def _discord(_message: Message, paragraphs: Sequence[Paragraph]) -> Json:
    parts = [
        _DISCORD_MARKUP.sub(r"\\\g<0>", "\n".join(paragraph.lines)) + (f"\n<{link}>" if link else "")
        for paragraph in paragraphs
        for link in [_link(paragraph)]
    ]
    return {"content": "\n\n".join(parts), "allowed_mentions": {"parse": []}, "flags": _DISCORD_WITHOUT_PREVIEWS}


def _teams(message: Message, paragraphs: Sequence[Paragraph]) -> Json:
    body: list[Json] = []
    for paragraph in paragraphs:
        # Unlike a TextBlock, a TextRun is not read as Markdown.
        runs: list[Json] = [{"type": "TextRun", "text": _inert(line)} for line in paragraph.lines]
        runs[0]["weight"] = "Bolder"
        if link := _link(paragraph):
            action = {"type": "Action.OpenUrl", "url": link}
            runs.append({"type": "TextRun", "text": _LINK_TEXT, "color": "Accent", "selectAction": action})
        body.append({"type": "Container", "items": [{"type": "RichTextBlock", "inlines": [run]} for run in runs]})
    card = {"type": "AdaptiveCard", "version": "1.2", "body": body}
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None, "content": card}
    # The fields of the format `json` are included, because the hosts of Teams also serve users' flows that read them.
    return _json(message, paragraphs) | {"type": "message", "attachments": [attachment]}


def _google_chat(message: Message, paragraphs: Sequence[Paragraph]) -> Json:
    sections = []
    for paragraph in paragraphs:
        lines = [html.escape(line, quote=False).replace("\n", "<br>") for line in paragraph.lines]
        widgets: list[Json] = [{"textParagraph": {"text": "<br>".join([f"<b>{lines[0]}</b>", *lines[1:]])}}]
        if link := _link(paragraph):
            widgets.append({"buttonList": {"buttons": [{"text": _LINK_TEXT, "onClick": {"openLink": {"url": link}}}]}})
        sections.append({"widgets": widgets})
    title = _inert(_shortened(message.title, TITLE_MAX))
    return {"fallbackText": title, "cardsV2": [{"cardId": "problems", "card": {"sections": sections}}]}


_WRITERS: dict[Format, tuple[Callable[[Message, Sequence[Paragraph]], Json], Callable[[Json], bool]]] = {
    Format.SLACK: (_slack, _fits_slack),
    Format.TEAMS: (_teams, lambda content: len(_encode(content)) <= TEAMS_BYTES_MAX),
    Format.DISCORD: (_discord, lambda content: _length(content["content"]) <= DISCORD_TEXT_MAX),
    Format.GOOGLE_CHAT: (_google_chat, lambda content: len(_encode(content)) <= GOOGLE_CHAT_BYTES_MAX),
    Format.JSON: (_json, lambda _content: True),
}


def pagerduty_key(url: str) -> str:
    """Returns the integration key in `…/integration/KEY/enqueue` or `…?routing_key=KEY`; empty if there is none."""
    parts = urlsplit(url)
    candidates = [*parse_qs(parts.query).get("routing_key", []), *parts.path.split("/")]
    return next(filter(_PAGERDUTY_KEY.fullmatch, candidates), "")


def _pagerduty(url: str, message: Message) -> Iterator[tuple[str, Json]]:
    """Yields an event for each problem, so that each has its own incident. PagerDuty ignores a repeated one."""
    parts = urlsplit(url)
    api = f"{parts.scheme}://{parts.netloc}/v2"
    for topic, key in message.resolved:
        dedup_key = _dedup_key((message.dashboard, message.tenant, topic, key))
        yield f"{api}/enqueue", {"routing_key": pagerduty_key(url), "event_action": "resolve", "dedup_key": dedup_key}
    for paragraph in () if message.resolved else message.paragraphs():
        problem = paragraph.problem
        payload = {
            "summary": _shortened(paragraph.lines[0].removesuffix(":"), PAGERDUTY_SUMMARY_MAX),
            "source": urlsplit(message.dashboard).hostname or "littlehorse",
            "custom_details": {"tenant": message.tenant, "text": "\n".join(paragraph.lines[1:])},
        }
        links = [{"href": link, "text": _LINK_TEXT}] if (link := _link(paragraph)) else []
        event = {"routing_key": pagerduty_key(url), "payload": payload, "links": links}
        if not message.described and not message.is_trial:
            # A change event shows that the key works, and alerts no person.
            yield f"{api}/change/enqueue", event
            continue
        severity = "info" if message.is_trial else "critical" if problem and problem.topic is Topic.SERVERS else "error"
        cause = (message.dashboard, message.tenant, problem.topic.value, problem.key) if problem else message.id
        event["dedup_key"] = _dedup_key(cause)
        yield f"{api}/enqueue", event | {"event_action": "trigger", "payload": payload | {"severity": severity}}


def _dedup_key(cause: str | tuple[str, ...]) -> str:
    return hashlib.sha256(repr(cause).encode()).hexdigest()


def _link(paragraph: Paragraph) -> str:
    """Returns the URL without characters that end a link in markup; empty if the server has no dashboard."""
    return quote(paragraph.url, safe="%/:?#[]@!$&'()*+,;=") if "://" in paragraph.url.partition("#")[0] else ""


def _inert(text: str) -> str:
    """Returns text that looks the same, but has no mention and no link with a label, where nothing can be escaped."""
    return _MENTION_OR_LINK.sub(rf"\g<0>{_ZERO_WIDTH_SPACE}", text)


def _shortened(text: str, length_max: int) -> str:
    return text if _length(text) <= length_max else text[: length_max // 2 - 1] + "…"


def _length(text: str) -> int:
    return len(text.encode("utf-16-le")) // 2


def _encode(content: Json) -> bytes:
    return dump_json(content).encode()

"""A real SMTP server, whose e-mails tests can read."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from email import message_from_bytes, policy
from typing import Any, NamedTuple

from aiosmtpd.smtp import SMTP, Envelope

from tests.support.driver import EventLoopThread


class Mail(NamedTuple):
    """An e-mail to one address."""

    to: str
    subject: str
    text: str
    id: str

    @property
    def links(self) -> list[str]:
        """The addresses of the dashboard in the text."""
        return re.findall(r"http\S+#/\S+", self.text)

    @property
    def forms(self) -> list[str]:
        """The linked forms, as RUN/TASK."""
        return ["/".join(it) for it in re.findall(r"run=([^&\s]+)&task=([^&\s]+)", self.text)]


@dataclass
class Post:
    """A handler for aiosmtpd. It refuses the addresses in `refused` temporarily."""

    url: str = ""
    mails: list[Mail] = field(default_factory=list)
    refused: set[str] = field(default_factory=set)

    def to(self, name: str) -> list[Mail]:
        """Returns the e-mails to a name at example.com."""
        return [mail for mail in self.mails if mail.to == f"{name}@example.com"]

    async def handle_RCPT(self, _server: SMTP, _session: Any, envelope: Envelope, address: str, _options: Any) -> str:
        if address in self.refused:
            return "451 try again later"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: SMTP, _session: Any, envelope: Envelope) -> str:
        message = message_from_bytes(envelope.original_content or b"", policy=policy.default)
        subject = str(message["Subject"]).removeprefix("[LittleHorse] ")
        self.mails += [Mail(to, subject, message.get_content(), message["Message-ID"]) for to in envelope.rcpt_tos]
        return "250 queued"


@contextmanager
def post_office() -> Iterator[Post]:
    """Serves SMTP on a free port."""
    post, thread = Post(), EventLoopThread()

    async def start() -> asyncio.Server:
        loop = asyncio.get_running_loop()
        return await loop.create_server(lambda: SMTP(post, hostname="mail.test", loop=loop), "127.0.0.1", 0)

    async def stop() -> None:
        server.close()
        if sessions := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(sessions, timeout=10)

    server = thread.run(start())
    post.url = f"smtp://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield post
    finally:
        thread.run(stop())
        thread.close()

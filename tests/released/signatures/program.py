"""The program of the saved runs. Never edit it: it stands for a user's program during an upgrade."""

from dataclasses import dataclass

from littlehorse.durable import File, ask_signed, receive, workflow

PDF = b"%PDF-1.4\n%\xe2\xe3\xcf\xd3\n\x00\xff"


@dataclass
class Consent:
    approved: bool


@workflow
async def sign_off(euros: int, invoice: File, carrier: str) -> str:
    await ask_signed(Consent, group="finance", shows=["euros", "invoice"])
    await receive("shipped", None)
    return f"{euros} by {carrier}"


@workflow
async def purchase(euros: int) -> str:
    shipped = await sign_off.with_options(key="sign-off")(euros, File("acme.pdf", PDF), "post")
    await receive("delivered", None)
    return shipped


@workflow
async def subscription(euros: int) -> None:
    await ask_signed(Consent, group="finance", shows="euros")
    await subscription.continue_as_new(euros + 1)


WORKFLOWS = (sign_off, purchase, subscription)

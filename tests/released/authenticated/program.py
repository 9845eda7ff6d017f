"""The application whose people, files and releases a release has saved. Never edit it."""

from dataclasses import dataclass

from littlehorse.durable import application, ask, ask_signed, started_by, workflow

application("purchasing")

INVOICE = b"%PDF-1.7\n" + bytes(range(256))


@dataclass
class Approval:
    approved: bool
    invoice: bytes | None = None


@dataclass
class Expense:
    euros: int
    receipt: bytes

    def __post_init__(self) -> None:
        if self.euros > 5000:
            raise ValueError("more than 5,000 euros need an order")


@workflow
async def purchase(euros: int, vendor: str, account: str, project: str, order: str, currency: str) -> list[str]:
    prefill = {"invoice": INVOICE}
    first = await ask_signed(Approval, group="finance", exclude=started_by(), distinct="approvers", prefill=prefill)
    second = await ask_signed(Approval, group="legal", exclude=started_by(), distinct="approvers", prefill=prefill)
    return [started_by(), first.user, second.user, f"{euros} {currency} to {vendor}, {account}, {project}, {order}"]


@workflow
async def reimburse() -> bytes:
    expense = await ask(Expense, group="clerks")
    return expense.receipt


@workflow(name="price")
async def released_price() -> str:
    return "released"


@workflow(name="price")
async def hotfix_price() -> str:
    return "hotfix"

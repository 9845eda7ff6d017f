"""Makes starts and events part of the application's own database transaction (decision 073).

Each is a row that commits or rolls back with the application's data. The process that has committed it sends it at
once, and any worker sends the rows that are left. A row has one effect, however often it is sent.

| Module | Job |
|---|---|
| `writer` | the methods that applications call; converts their arguments without a server |
| `message` | what a row contains, and its stored form |
| `sender` | sends messages, and tells a refusal from an outage |
| `delivery` | reads rows, sends them and deletes them, after a commit and in workers |
| `sqlalchemy` | the table for SQLAlchemy, which needs the extra `sqlalchemy`; Django's is in `littlehorse.django` |
"""

from littlehorse.outbox.writer import OutboxRun, OutboxWriter

__all__ = ["OutboxRun", "OutboxWriter"]

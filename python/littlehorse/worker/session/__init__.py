"""The worker session: one stream from a process to a server, which all its workers share (04/TW-34l).

| File | Content |
|---|---|
| `transport.py` | the polls of one connection: in the session, or in a `contract_stream.py` if the server has none |
| `worker_session.py` | the session: collects what the event loop sends in one turn, and distributes the responses |
| `pipe.py` | moves its messages and sends heartbeats, in threads, so that a blocked event loop still counts as alive |
| `extension_pipe.py` | does the same in the extension |
| `heartbeats.py` | cancels attempts whose heartbeats are not confirmed, before another worker gets them |
| `pings.py` | keeps the polls valid while the event loop works, and replaces a connection that has gone silent |
| `claims.py` | returns the attempts that a broken stream has lost, without using a retry |
| `quarantine.py` | executes one at a time of the tasks that may have killed a worker |
"""

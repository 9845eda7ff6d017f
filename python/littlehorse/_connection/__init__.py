"""How clients and workers reach a server. `littlehorse.config` assembles these parts.

| Files | Job |
|---|---|
| `client_settings` | reads the LHC_ and LHW_ settings |
| `server_choice`, `channel_cache` | select a server of the cluster, and keep the channels to it |
| `call_watch` | gives up a call whose server was left |
| `proxies`, `loopback` | decide whether a connection goes through a proxy |
| `openid/` | talks to an OpenID provider, and verifies its tokens |
| `trace_context` | passes the OpenTelemetry context along with calls and tasks |
| `debugger` | detects a debugger |
| `trouble` | explains why a connection failed |
"""

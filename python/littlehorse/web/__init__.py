"""The web process: the dashboard, the inbox and the HTTP API as one ASGI application. See docs/operating/web.md.

It is a gRPC client that calls with the token of each user, so only the server checks rights.

| Files | Job |
|---|---|
| `settings`, `arguments` | what may be served where; the flags of a process that runs alone |
| `listening_socket`, `supervisor`, `__main__` | the server's side, which imports little, and its child process |
| `in_process` | serves without a child process, for `lh dashboard` and tests |
| `http_listener`, `tls` | connections and their limits |
| `application`, `guard`, `request_checks` | the routes, and what every request passes first |
| `dashboard_routes`, `server_access` | the ways to `littlehorse.dashboard`, and from the API to the server |
| `logins/` | sessions, and the login at the provider |
"""

"""The web process: the dashboard, the inbox and the HTTP API as one ASGI application. See docs/operating/web.md.

It is a gRPC client that calls with the token of each user, so only the server checks rights.

| Files | Job |
|---|---|
| `arguments` | the flags of a process that runs alone; `littlehorse._web.settings` has the settings |
| `__main__` | the child process of a server, which `_server/web_supervisor.py` starts |
| `in_process` | serves without a child process, for `lh dashboard` and tests |
| `http_listener` | connections and their limits |
| `application`, `guard`, `request_checks` | the routes, and what every request passes first |
| `dashboard_routes`, `server_access` | the ways to the dashboard, and from the API to the server |
| `transfers` | the streams of uploads and downloads |
| `dashboard/`, `api/` | the pages, and the HTTP API |
| `logins/` | sessions, and the login at the provider |
"""

"""The dashboard: pages to observe workflows, repair them and complete user tasks.

`pages` answers requests with the rights of each user, `files` has the built page, `views/` collects the data of each
page, and `writes` forwards changes. The dashboard is a gRPC client like any other and has no rights of its own.
`littlehorse._web` serves it over HTTP and logs users in. The folder `web/` here is the source of the page, and
`static/` is its build; see `web/README.md`.
"""

from littlehorse._web.settings.address import DEFAULT_ADDRESS, ServerTarget, parse_dashboard_address

__all__ = ["DEFAULT_ADDRESS", "ServerTarget", "parse_dashboard_address"]

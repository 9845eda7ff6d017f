"""Lists a bucket completely or fails: cleanups and restores conclude from a listing that an object does not exist.

The paginator of botocore does not suffice. It ends without an error at a truncated page that has no continuation token,
and takes any XML document for an empty listing.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

# Pages in a row without a new name. S3 sends empty pages while it skips deleted versions; a faulty server never ends.
PAGES_WITHOUT_PROGRESS_MAX = 1_000

Page = dict[str, Any]
# Sends the request that a method of botocore's client names, with these parameters.
Request = Callable[..., Page]


class IncompleteListing(Exception):
    """The server's answers may lack objects. The message says why."""


class _NoToken(IncompleteListing):
    """The server has truncated a page without saying where the next one begins."""


def list_all(request: Request, prefix: str, **options: object) -> dict[str, int | None]:
    """Returns the size of each object below a prefix, by the rest of its key. With the option `Delimiter`, folders are
    included, with None. Raises IncompleteListing, and the errors of `request`."""
    try:
        return _follow(
            lambda **at: request("list_objects_v2", Prefix=prefix, **options, **at), prefix, "ContinuationToken", _token
        )
    except _NoToken:
        # A server that knows only `list_objects` answers `list_objects_v2` in the old format, which has no token.
        return _follow(lambda **at: request("list_objects", Prefix=prefix, **options, **at), prefix, "Marker", _marker)


def _follow(
    get_page: Request, prefix: str, parameter: str, cursor_of: Callable[[Page], str | None]
) -> dict[str, int | None]:
    """Reads pages up to the last one. `parameter` takes the cursor that `cursor_of` finds in the previous page."""
    found: dict[str, int | None] = {}
    cursors: set[str] = set()
    page, pages_without_progress = get_page(), 0
    while True:
        count = len(found)
        found |= _entries(page, prefix)
        cursor = cursor_of(page)
        # A page that claims to be the last one but names a new cursor is not known to be the last one.
        if not page["IsTruncated"] and (not cursor or cursor in cursors):
            return found
        if not cursor:
            raise _NoToken("it truncates the listing without saying where it continues")
        pages_without_progress = 0 if len(found) > count else pages_without_progress + 1
        if cursor in cursors or pages_without_progress > PAGES_WITHOUT_PROGRESS_MAX:
            raise IncompleteListing("it does not advance to the next page")
        cursors.add(cursor)
        page = get_page(**{parameter: cursor})


def _entries(page: Page, prefix: str) -> dict[str, int | None]:
    if "IsTruncated" not in page:
        raise IncompleteListing("its answer is not a listing, or lacks IsTruncated")
    try:
        entries = {it["Key"]: it["Size"] for it in page.get("Contents", [])}
        entries |= {it["Prefix"]: None for it in page.get("CommonPrefixes", [])}
    except KeyError as error:
        raise IncompleteListing(f"an entry of its listing lacks {error.args[0]}") from error
    if not all(name.startswith(prefix) for name in entries):
        raise IncompleteListing("it lists keys outside the path, or encodes them wrongly")
    return {name.removeprefix(prefix): size for name, size in entries.items()}


def _token(page: Page) -> str | None:
    return page.get("NextContinuationToken")


def _marker(page: Page) -> str | None:
    """Returns the last name of a truncated page, which skips nothing if the server sorts the names.

    `NextMarker` is not used: botocore decodes it, although some servers encode only the names.
    """
    if not page["IsTruncated"]:
        return None
    keys = [it["Key"] for it in page.get("Contents", [])]
    folders = [it["Prefix"] for it in page.get("CommonPrefixes", [])]
    if keys != sorted(keys) or folders != sorted(folders):
        raise IncompleteListing("it truncates a listing that is not sorted")
    return max([*keys, *folders], default=None)

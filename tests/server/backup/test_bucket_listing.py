"""A listing of a bucket is complete or fails. The proxy changes the answers of a real server into those of others."""

import functools
import itertools
import re
from collections.abc import Callable

import pytest

from littlehorse._server.backup import bucket as bucket_module
from littlehorse._server.backup import bucket_listing
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.errors import CopyError
from tests.support.s3 import FaultyProxy

Rewrite = Callable[[bytes], bytes]
SIZES = {"a/1": 1, "b +%2Bü/1": 2, "b +%2Bü/2": 3, "c/1": 4, "d": 5}
FOLDERS = ["a", "b +%2Bü", "c"]
TOKEN = "NextContinuationToken"


def without(*tags: str) -> Rewrite:
    """Returns a change that removes these elements."""
    return functools.partial(re.compile(rf"<({'|'.join(tags)})>.*?</\1>".encode()).sub, b"")


@pytest.fixture
def bucket(address: str, monkeypatch: pytest.MonkeyPatch) -> Bucket:
    """A path with `SIZES`, which is listed in pages of two."""
    monkeypatch.setattr(bucket_module, "list_all", functools.partial(bucket_listing.list_all, MaxKeys=2))
    bucket = Bucket(address)
    for name, size in SIZES.items():
        bucket.put(name, bytes(size))
    return bucket


def test_all_pages_are_read(bucket: Bucket, proxy: FaultyProxy) -> None:
    """By tokens, or after the last name. This server's `NextMarker` is not encoded, and would skip a folder."""
    rewrites: dict[str, Rewrite] = {
        "unchanged": lambda page: page,
        "no token": without(TOKEN),
        "neither token nor marker": without(TOKEN, "NextMarker"),
        "a flag that botocore reads as false": lambda page: page.replace(b">true<", b">1<"),
    }
    for name, proxy.rewrite in rewrites.items():
        assert (name, bucket.sizes(""), bucket.folders()) == (name, SIZES, FOLDERS)


def test_an_empty_page_is_not_the_end(bucket: Bucket, proxy: FaultyProxy) -> None:
    """S3 sends one if all versions in it are deleted."""
    changes = [without("Contents")]
    proxy.rewrite = lambda page: changes.pop()(page) if changes else page
    assert bucket.sizes("") == dict(list(SIZES.items())[2:])


def test_a_listing_that_may_be_incomplete_fails(
    bucket: Bucket, proxy: FaultyProxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names the cause."""
    monkeypatch.setattr(bucket_listing, "PAGES_WITHOUT_PROGRESS_MAX", 3)
    truncated, numbers = b"<R><IsTruncated>true</IsTruncated>%s</R>", itertools.count()
    token = b"<NextContinuationToken>%d</NextContinuationToken>"
    no_cursor = without(TOKEN, "NextMarker")

    def first_page(pages: list[bytes], page: bytes) -> bytes:
        pages.append(no_cursor(page))
        return pages[0]

    rewrites: list[tuple[Rewrite, str]] = [
        (without("IsTruncated"), "lacks IsTruncated"),
        (lambda _: b"<html><body>Sign in</body></html>", "not a listing"),
        (lambda _: b"", "not a listing"),
        (lambda _: b"OK", r"cannot be listed \("),
        (lambda _: truncated % b"", "without saying where it continues"),
        (lambda _: truncated % (token % 1), "does not advance"),
        (lambda _: truncated % (token % next(numbers)), "does not advance"),
        (functools.partial(first_page, []), "does not advance"),
        (lambda page: no_cursor(page).replace(b"/a/1<", b"/z/1<"), "not sorted"),
        (without("EncodingType"), "encodes them wrongly"),
        (without("Size"), "lacks Size"),
    ]
    for proxy.rewrite, words in rewrites:
        with pytest.raises(CopyError, match=words):
            bucket.sizes("")

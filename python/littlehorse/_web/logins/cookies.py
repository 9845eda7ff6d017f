"""Reads and writes the cookies of logins."""

from __future__ import annotations

from urllib.parse import urlsplit


def cookie(name: str, value: str, page_url: str, *, is_strict: bool = True, seconds: int | None = None) -> str:
    """Returns a Set-Cookie header that stores a secret for the path of `page_url`; 0 seconds delete the cookie."""
    parts = [
        f"{name}={value}",
        f"Path={urlsplit(page_url).path}",
        "HttpOnly",
        f"SameSite={'Strict' if is_strict else 'Lax'}",
    ]
    parts += ["Secure"] if page_url.startswith("https:") else []
    return "; ".join(parts + ([] if seconds is None else [f"Max-Age={seconds}"]))


def cookie_of(header: str, name: str) -> str:
    """Returns the value of a cookie. Other programs on the same host may have set cookies in any format."""
    found = (part.strip().partition("=") for part in header.split(";"))
    return next((value for key, _, value in found if key == name), "")

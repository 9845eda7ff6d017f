"""Reads the groups and the full name of a token's owner from its claims (08/N-12)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from littlehorse.server.errors import Code, RpcError
from littlehorse.server.permissions import GROUP_PREFIX
from littlehorse.server.ports import TokenOwner

Claims = Mapping[str, Any]


def owner_of(claims: Claims, name: str, expires_at: int, groups_claims: Sequence[str]) -> TokenOwner:
    """Describes the owner of a valid token. Raises RpcError UNAUTHENTICATED for the name of a group's principal."""
    if name.startswith(GROUP_PREFIX):
        raise rejected_token(f"Token cannot be used: names that begin with {GROUP_PREFIX} are reserved for groups")
    groups = {group for claim in groups_claims for group in _names(claim_at(claims, claim))}
    display_name = claims.get("name")
    return TokenOwner(
        name,
        expires_at,
        sorted(groups - {""}),
        display_name if isinstance(display_name, str) else "",
        _has_omitted_groups(claims, groups_claims),
    )


def claim_at(claims: Claims, name: str) -> Any:
    """Returns the claim of this name, which may be a URL, or else the one at this path of keys with dots; or None."""
    if name in claims:
        return claims[name]
    first, _, rest = name.partition(".")
    inner = claims.get(first)
    return claim_at(inner, rest) if isinstance(inner, dict) else None


def has_audience(claims: Claims, audiences: Sequence[str]) -> bool:
    """Returns whether a token is for any of these audiences. Providers send one name or a list (RFC 7519, 4.1.3)."""
    found = claims.get("aud")
    return any(audience in audiences for audience in (found if isinstance(found, list) else [found]))


def rejected_token(text: str) -> RpcError:
    """Returns the error for a token that is not valid."""
    return RpcError(Code.UNAUTHENTICATED, text)


def provider_unavailable(reason: str) -> RpcError:
    """Returns the error for a token that may be valid. Clients keep it and try again."""
    return RpcError(Code.UNAVAILABLE, f"The identity provider {reason}, so the server cannot check the token.")


def _names(value: Any) -> Iterator[str]:
    for name in value if isinstance(value, list) else [value]:
        if isinstance(name, str):
            # Keycloak sends paths, such as /warehouse/north.
            yield name.removeprefix("/")


def _has_omitted_groups(claims: Claims, groups_claims: Sequence[str]) -> bool:
    """Returns whether the token only refers to groups, as those of Entra ID do for users with more than 200."""
    referred = claims.get("_claim_names")
    if isinstance(referred, dict) and any(name in referred for name in groups_claims):
        return True
    return "groups" in groups_claims and claims.get("hasgroups") in (True, "true")

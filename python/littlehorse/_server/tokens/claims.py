"""Reads the kind of a token, and the name and the groups of its owner, from a JWT or an introspection (08/N-12)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, TypeGuard

from littlehorse._connection.openid.discovery import quoted
from littlehorse._connection.openid.tokens import Claims, email_of
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.permissions import GROUP_PREFIX
from littlehorse._server.ports import TokenOwner

# Where providers name the kind of a token: RFC 7662, Cognito and Ory Hydra, Keycloak. None of them is required.
_KIND_CLAIMS = ("token_type", "token_use", "typ")
# Parts of the names of kinds that give no access. Keycloak calls lasting refresh tokens `Offline`.
_OTHER_KINDS = ("refresh", "offline", "logout")


def owner_of(claims: Claims, name: str, expires_at: int, groups_claims: Sequence[str]) -> TokenOwner:
    """Describes the owner of a valid token. Raises RpcError UNAUTHENTICATED for the name of a group's principal."""
    if name.startswith(GROUP_PREFIX):
        raise rejected_token(f"Token cannot be used: names that begin with {GROUP_PREFIX} are reserved for groups")
    if not _is_text(name):
        raise rejected_token("Token cannot be used: the name of its owner is not valid Unicode")
    groups = {group for claim in groups_claims for group in _names(claim_at(claims, claim))}
    display_name = claims.get("name")
    issuer = claims.get("iss")
    subject = claims.get("sub")
    return TokenOwner(
        name,
        expires_at,
        sorted(groups - {""}),
        display_name if _is_text(display_name) else "",
        _has_omitted_groups(claims, groups_claims),
        issuer.rstrip("/") if _is_text(issuer) else "",
        subject if _is_text(subject) else "",
        email_of(claims),
    )


def program_of(claims: Claims, user_claim: str) -> str | None:
    """Returns the client id if the claims show that a program has got the token for itself."""
    client = claims.get("client_id") or claims.get("azp") or claims.get("appid") or claims.get("cid")
    # Okta's subjects are login names, which may equal a client id. Only its tokens of people have `uid`.
    if not isinstance(client, str) or ("cid" in claims and "uid" in claims):
        return None
    subject = claims.get("sub")
    # A user could register with the name of a service account, but only the JWTs of Keycloak's programs have
    # `client_id`. Older versions write `clientId`, and principals for these programs are named by the user claim.
    has_client_claim = "client_id" in claims or ("clientId" in claims and claim_at(claims, user_claim) is None)
    is_program = (
        subject == client  # RFC 9068, 2.2; Okta and Cognito
        or subject == f"{client}@clients"  # Auth0
        # Entra ID, where the subjects of people differ from their object ids, and only people have scopes.
        or (subject is not None and subject == claims.get("oid") and "scp" not in claims)
        or (has_client_claim and claims.get("preferred_username") == service_account_of(client))
    )
    return client if is_program else None


def service_account_of(client_id: str) -> str:
    """Returns the user name that Keycloak gives a program."""
    return f"service-account-{client_id.lower()}"


def user_of(claims: Claims, user_claim: str) -> str:
    """Returns the name of the person who owns a token. Raises RpcError UNAUTHENTICATED."""
    # There is no fallback to another claim: users could choose a value that equals another user's name.
    name = claim_at(claims, user_claim)
    if not isinstance(name, str) or not name.strip():
        raise rejected_token(f"Token does not name its user: it lacks {user_claim} (see --oauth-user-claim)")
    if user_claim == "email" and claims.get("email_verified") not in (True, "true"):
        raise rejected_token("Token cannot be used: the provider has not verified its email address")
    return name


def claim_at(claims: Claims, name: str) -> Any:
    """Returns the claim of this name, which may be a URL, or else the one at this path of keys with dots; or None."""
    if name in claims:
        return claims[name]
    first, _, rest = name.partition(".")
    inner = claims.get(first)
    return claim_at(inner, rest) if isinstance(inner, dict) else None


def kinds_of(claims: Claims) -> list[str]:
    """Returns what the provider calls this kind of token, in lower case; empty if it does not say."""
    return [kind.lower() for kind in map(claims.get, _KIND_CLAIMS) if isinstance(kind, str) and kind]


def require_bearer_token(claims: Claims) -> None:
    """Raises RpcError UNAUTHENTICATED if the claims show that holding the token must give no access."""
    kinds, binding = kinds_of(claims), claims.get("cnf")
    for kind in kinds:
        if any(other in kind for other in _OTHER_KINDS):
            raise rejected_token(f"Token is neither an access token nor an ID token: its type is {quoted(kind)}")
    if "dpop" in kinds or (isinstance(binding, dict) and "jkt" in binding):  # RFC 9449, 7.2
        raise rejected_token("Token cannot be used: it is bound to a key (DPoP), and the server takes bearer tokens")


def rejected_token(text: str) -> RpcError:
    """Returns the error for a token that is not valid."""
    return RpcError(Code.UNAUTHENTICATED, text, reason="INVALID_TOKEN")


def provider_unavailable(reason: str) -> RpcError:
    """Returns the error for a token that may be valid. Clients keep it and try again."""
    return RpcError(Code.UNAVAILABLE, f"The identity provider {reason}, so the server cannot check the token.")


def _is_text(value: Any) -> TypeGuard[str]:
    """Returns whether a claim is a string that the frontend can hold. JSON also allows halves of surrogate pairs."""
    return isinstance(value, str) and not any("\ud800" <= character <= "\udfff" for character in value)


def _names(value: Any) -> Iterator[str]:
    for name in value if isinstance(value, list) else [value]:
        if _is_text(name):
            # Keycloak sends paths, such as /warehouse/north.
            yield name.removeprefix("/")


def _has_omitted_groups(claims: Claims, groups_claims: Sequence[str]) -> bool:
    """Returns whether the token only refers to groups, as those of Entra ID do for users with more than 200."""
    referred = claims.get("_claim_names")
    if isinstance(referred, dict) and any(name in referred for name in groups_claims):
        return True
    return "groups" in groups_claims and claims.get("hasgroups") in (True, "true")

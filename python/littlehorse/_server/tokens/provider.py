"""Creates the identity provider that the settings describe."""

from __future__ import annotations

from littlehorse._server.ports import IdentityProvider
from littlehorse._server.settings.config import ServerConfig
from littlehorse._server.settings.identity_settings import USER_CLAIM, list_items
from littlehorse._server.tokens.introspection import USERNAME, Introspection


def provider_of(config: ServerConfig) -> IdentityProvider:
    """Requires `config.checks_tokens`. With both methods, all tokens but the issuer's JWTs are introspected."""
    audiences, groups_claims = list(list_items(config.oauth_audience)), list(list_items(config.oauth_groups_claims))
    user_claim = config.oauth_user_claim
    if user_claim == USER_CLAIM and not config.oauth_issuer:
        user_claim = USERNAME  # the contract's rule (08/N-5); no JWT can give the person a second name
    introspection = None
    if config.oauth_introspect_url and config.oauth_client_id and config.oauth_client_secret:
        client = config.oauth_client_id, config.oauth_client_secret
        introspection = Introspection(
            config.oauth_introspect_url, *client, config.oauth_audience, groups_claims, user_claim
        )
    if not config.oauth_issuer:
        assert introspection is not None, "`listeners_of` has refused incomplete settings"
        return introspection
    # Imported here: the cryptography is slow to load, and takes memory.
    from littlehorse._server.tokens.signed_tokens import SignedTokens
    from littlehorse._server.tokens.signing_keys import SigningKeys

    audiences += [config.dashboard_client_id] if config.dashboard_client_id else []
    keys = SigningKeys(config.oauth_issuer)
    signed = SignedTokens(config.oauth_issuer, keys, audiences, user_claim, groups_claims)
    if introspection is None:
        return signed
    return lambda token: signed(token) if signed.is_of_issuer(token) else introspection(token)

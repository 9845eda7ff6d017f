"""Adds tenant and access token to calls, and retries calls if an overloaded server requests it (spec 09 section 4)."""

import asyncio
import threading
import time
from collections import namedtuple
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import datetime, timedelta
from typing import Any
from urllib.parse import quote_plus

import grpc
import grpc.aio
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status

from littlehorse._connection.proxies import request_proxies
from littlehorse._connection.trouble import has_no_leader
from littlehorse.exceptions import OAuthException

TENANT_ID_HEADER = "tenantid"
STATUS_DETAILS_HEADER = "grpc-status-details-bin"

TOKEN_REFRESH_MARGIN = timedelta(seconds=10)
"""A token that expires within this time is replaced, so that it is still valid when the server checks it."""

TOKEN_REQUEST_TIMEOUT_SECONDS = 30


class AccessToken:
    """A token in the format of the token endpoint (`access_token`, and `expires_at` in seconds since 1970)."""

    def __init__(self, data: dict[str, Any]) -> None:
        self.data = data

    @property
    def token(self) -> str:
        """The token itself."""
        return str(self.data["access_token"])

    @property
    def expiration(self) -> datetime:
        """Time of expiration, as naive local time. Do not compare it: one hour occurs twice in autumn."""
        return datetime.fromtimestamp(self._expires_at)

    @property
    def _expires_at(self) -> float:
        """Seconds since 1970. Some endpoints return text with a fraction."""
        return float(self.data["expires_at"])

    def is_expired(self) -> bool:
        """Returns whether the token has expired."""
        return self.expires_within(0)

    def expires_within(self, seconds: float) -> bool:
        """Returns whether the token will have expired after this many seconds."""
        return self._expires_at < time.time() + seconds

    def __str__(self) -> str:
        return self.token


class OAuthCredentialsProvider(grpc.AuthMetadataPlugin):
    """Gets access tokens with the client-credentials flow, and adds them to calls (PY-13)."""

    def __init__(
        self,
        client_id: str | None,
        client_secret: str | None,
        token_endpoint_url: str | None,
        scope: str | None = None,
        audience: str | None = None,
    ) -> None:
        self.client_id = client_id
        self.client_secret = client_secret
        self.token_endpoint_url = token_endpoint_url
        self._parameters: dict[str, Any] = {
            name: value for name, value in (("scope", scope), ("audience", audience)) if value
        }
        self._token: AccessToken | None = None
        self._lock = threading.Lock()

    def __call__(self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        try:
            metadata = (token_header(self.access_token()),)
        except Exception as error:  # gRPC fails the call with this error
            callback((), error)
        else:
            callback(metadata, None)

    def cached_header(self) -> tuple[str, str] | None:
        """Returns the header of a call; None if a token must be fetched first. It never blocks."""
        token = self._token
        return None if token is None or _expires_soon(token) else token_header(token)

    def close(self) -> None:
        """Discards the cached token. A later call fetches another one."""
        self._token = None

    def access_token(self) -> AccessToken:
        """Returns the cached token, or a new one if that expires soon; raises OAuthException if none is available."""
        from littlehorse.config import (  # circular import
            OAUTH_CLIENT_ID,
            OAUTH_CLIENT_SECRET,
            OAUTH_TOKEN_ENDPOINT_URL,
        )

        settings = (
            (OAUTH_TOKEN_ENDPOINT_URL, self.token_endpoint_url),
            (OAUTH_CLIENT_ID, self.client_id),
            (OAUTH_CLIENT_SECRET, self.client_secret),
        )
        for key, value in settings:
            if not value:
                raise OAuthException(f"No access token could be fetched: {key} required")
        with self._lock:  # concurrent calls share one request for a token
            if (token := self._token) is None or _expires_soon(token):
                token = self._token = self._fetch()
            return token

    def _fetch(self) -> AccessToken:
        import requests  # slow to import, like the next ones, and rarely needed
        from authlib.common.errors import AuthlibBaseError
        from authlib.integrations.requests_client import OAuth2Session

        # RFC 6749, 2.3.1: both are form-encoded before they are used as user name and password. They bypass Authlib,
        # of which only some versions do that.
        credentials = quote_plus(self.client_id or ""), quote_plus(self.client_secret or "")
        endpoint = f"{self.token_endpoint_url}, which LHC_OAUTH_ACCESS_TOKEN_URL names,"
        try:
            response = dict(
                OAuth2Session().fetch_token(
                    self.token_endpoint_url,
                    auth=credentials,
                    grant_type="client_credentials",
                    timeout=TOKEN_REQUEST_TIMEOUT_SECONDS,
                    proxies=request_proxies(self.token_endpoint_url or ""),
                    **self._parameters,
                )
            )
        except AuthlibBaseError as error:
            reason = error.description or error.error
            raise OAuthException(f"{endpoint} gave {self.client_id!r} no access token: {reason}") from error
        except (requests.ConnectionError, requests.Timeout) as error:
            raise OAuthException(
                f"{endpoint} cannot be reached for an access token ({type(error).__name__})"
            ) from error
        except (requests.RequestException, ValueError) as error:
            raise OAuthException(
                f"{endpoint} did not give a usable answer to the request for an access token"
            ) from error
        if not response.get("access_token"):
            raise OAuthException(f"{endpoint} answered without an access token")
        return AccessToken(response)


def token_header(token: AccessToken) -> tuple[str, str]:
    """Returns the name and the value of the header with which a call carries a token."""
    return "authorization", f"Bearer {token}"


def _expires_soon(token: AccessToken) -> bool:
    """Returns whether to fetch a new token. A token without an expiration is used once."""
    return "expires_at" not in token.data or token.expires_within(TOKEN_REFRESH_MARGIN.total_seconds())


class _SyncCallDetails(
    namedtuple("_SyncCallDetails", ("method", "timeout", "metadata", "credentials", "wait_for_ready", "compression")),
    grpc.ClientCallDetails,
):
    """Details of a call with additional metadata."""


def _metadata_with_tenant(tenant_id: str, metadata: Iterable[tuple[str, Any]] | None) -> list[tuple[str, Any]]:
    """Returns the caller's metadata with the tenant, unless the caller has set one."""
    pairs = [(key, value) for key, value in metadata or ()]
    if all(key != TENANT_ID_HEADER for key, _ in pairs):
        pairs.append((TENANT_ID_HEADER, tenant_id))
    return pairs


def _sync_details(tenant_id: str | None, details: Any) -> Any:
    """Returns the details of a synchronous call; unchanged without a tenant."""
    if not tenant_id:
        return details
    return _SyncCallDetails(
        details.method,
        details.timeout,
        _metadata_with_tenant(tenant_id, details.metadata),
        details.credentials,
        details.wait_for_ready,
        getattr(details, "compression", None),
    )


def _async_details(tenant_id: str | None, details: Any) -> Any:
    """Returns the details of an asyncio call; unchanged without a tenant."""
    if not tenant_id:
        return details
    metadata = grpc.aio.Metadata(*_metadata_with_tenant(tenant_id, details.metadata))
    return details._replace(metadata=metadata)


def _delay_in_trailers(code: grpc.StatusCode | None, trailers: Iterable[Any] | None) -> float | None:
    """Returns the delay in seconds that the server requests, or None if the call must not be retried (PY-14)."""
    if code is not grpc.StatusCode.RESOURCE_EXHAUSTED:
        return None
    return retry_info_seconds(trailers) or None


def retry_info_seconds(trailers: Iterable[Any] | None) -> float | None:
    """Returns the delay in the `RetryInfo` of a failed call's trailers, or None if they have none."""
    for key, value in trailers or ():
        if key != STATUS_DETAILS_HEADER:
            continue
        try:
            details = Status.FromString(value).details
        except Exception:  # no valid status: protobuf raises DecodeError, or TypeError for a wrong type
            return None
        for detail in details:
            info = RetryInfo()
            if detail.Is(RetryInfo.DESCRIPTOR) and detail.Unpack(info):
                return max(0.0, float(info.retry_delay.seconds + info.retry_delay.nanos / 1_000_000_000))
    return None


def retry_delay_seconds(error: grpc.RpcError) -> float | None:
    """Returns the seconds after which a failed call may be retried, or None if it must not be (PY-14)."""
    if not isinstance(error, grpc.Call) and not isinstance(error, grpc.aio.AioRpcError):
        code = getattr(error, "code", None)
        trailers = getattr(error, "trailing_metadata", None)
        return _delay_in_trailers(code() if callable(code) else None, trailers() if callable(trailers) else None)
    return _delay_in_trailers(error.code(), error.trailing_metadata())


class MetadataInterceptor(grpc.UnaryUnaryClientInterceptor, grpc.StreamStreamClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Adds the tenant to synchronous calls. Without a tenant, no header is added."""

    def __init__(self, tenant_id: str | None) -> None:
        self.tenant_id = tenant_id

    def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        return continuation(_sync_details(self.tenant_id, client_call_details), request)

    def intercept_stream_stream(self, continuation: Any, client_call_details: Any, request_iterator: Any) -> Any:
        return continuation(_sync_details(self.tenant_id, client_call_details), request_iterator)


_caller_retries = ContextVar("littlehorse_caller_retries", default=False)


@contextmanager
def without_retries() -> Iterator[None]:
    """Leaves retries of synchronous calls to the caller. Otherwise `future` waits for the status of its call."""
    token = _caller_retries.set(True)
    try:
        yield
    finally:
        _caller_retries.reset(token)


def unavailable(details: str | None) -> grpc.RpcError:
    """Returns the error with which the client itself ends a call."""
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), details, None)


class _Retries:
    """Parameters: `is_left` returns whether the client has left the server of the channel for a better one."""

    def __init__(self, is_left: Callable[[], bool] = lambda: False) -> None:
        self._is_left = is_left

    def _limit_wait_for_leader(self, refusal: str | None, began: float, timeout: float | None) -> None:
        """Raises UNAVAILABLE if a call with a timeout should not wait for a leader any longer (03/E-1332)."""
        if timeout is not None and has_no_leader(refusal) and (time.monotonic() >= began + timeout or self._is_left()):
            raise unavailable(refusal)


class RetryInterceptor(_Retries, grpc.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Retries a synchronous call as long as the server requests it (PY-14)."""

    def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        began = time.monotonic()
        while True:
            outcome = continuation(client_call_details, request)
            if not isinstance(outcome, grpc.RpcError) or _caller_retries.get():
                return outcome
            delay = retry_delay_seconds(outcome)
            if delay is None:
                return outcome
            self._limit_wait_for_leader(outcome.details(), began, client_call_details.timeout)
            time.sleep(delay)


class AsyncUnaryUnaryMetadataInterceptor(grpc.aio.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Adds the tenant to asyncio calls of this kind."""

    def __init__(self, tenant_id: str | None) -> None:
        self.tenant_id = tenant_id

    async def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        return await continuation(_async_details(self.tenant_id, client_call_details), request)


class AsyncUnaryUnaryRetryInterceptor(_Retries, grpc.aio.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Retries an asyncio call as long as the server requests it (PY-14)."""

    async def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        began = time.monotonic()
        while True:
            call = await continuation(client_call_details, request)
            code = await call.code()
            delay = _delay_in_trailers(code, await call.trailing_metadata())
            if delay is None:
                return call
            self._limit_wait_for_leader(await call.details(), began, client_call_details.timeout)
            await asyncio.sleep(delay)


class AsyncStreamStreamMetadataInterceptor(grpc.aio.StreamStreamClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Adds the tenant to asyncio calls of this kind."""

    def __init__(self, tenant_id: str | None) -> None:
        self.tenant_id = tenant_id

    async def intercept_stream_stream(self, continuation: Any, client_call_details: Any, request_iterator: Any) -> Any:
        return await continuation(_async_details(self.tenant_id, client_call_details), request_iterator)


class AsyncStreamUnaryMetadataInterceptor(grpc.aio.StreamUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Adds the tenant to asyncio calls of this kind."""

    def __init__(self, tenant_id: str | None) -> None:
        self.tenant_id = tenant_id

    async def intercept_stream_unary(self, continuation: Any, client_call_details: Any, request_iterator: Any) -> Any:
        return await continuation(_async_details(self.tenant_id, client_call_details), request_iterator)


class AsyncUnaryStreamMetadataInterceptor(grpc.aio.UnaryStreamClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Adds the tenant to asyncio calls of this kind."""

    def __init__(self, tenant_id: str | None) -> None:
        self.tenant_id = tenant_id

    async def intercept_unary_stream(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        return await continuation(_async_details(self.tenant_id, client_call_details), request)

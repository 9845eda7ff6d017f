"""Base classes of the type stubs for messages and RPCs. This module does not exist at run time.

grpcio and protobuf have no type information. The members of messages and RPCs that programs use are therefore declared
here, so that they are known without `types-protobuf` and `grpc-stubs`. If these are installed, their types apply, too.
"""

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Iterable,
    Iterator,
    Mapping,
    MutableMapping,
    MutableSequence,
    Sequence,
)
from typing import Any, ClassVar, Self, SupportsIndex, TypeVar, overload

import grpc
import grpc.aio
from google.protobuf import message

_T = TypeVar("_T")
_K = TypeVar("_K")
_E = TypeVar("_E", bound=int)
_Metadata = Sequence[tuple[str, str | bytes]]

class Message(message.Message):
    """The common members of all messages."""

    DESCRIPTOR: ClassVar[Any]
    def CopyFrom(self, other_msg: Self) -> None: ...
    def MergeFrom(self, other_msg: Self) -> None: ...
    def Clear(self) -> None: ...
    def SetInParent(self) -> None: ...
    def IsInitialized(self) -> bool: ...
    def ParseFromString(self, serialized: bytes) -> int: ...
    def MergeFromString(self, serialized: bytes) -> int: ...
    def SerializeToString(self, *, deterministic: bool = ...) -> bytes: ...
    def HasField(self, field_name: str) -> bool: ...
    def ClearField(self, field_name: str) -> None: ...
    def WhichOneof(self, oneof_group: str) -> str | None: ...
    def ListFields(self) -> Sequence[tuple[Any, Any]]: ...
    def ByteSize(self) -> int: ...
    @classmethod
    def FromString(cls, s: bytes) -> Self: ...

class EnumType(type):
    """The common members of enums. Enum values are whole numbers."""

    ValueType = int
    DESCRIPTOR: Any
    def Name(cls, number: int) -> str: ...
    def Value(cls: type[_E], name: str) -> _E: ...
    def keys(cls) -> list[str]: ...
    def values(cls: type[_E]) -> list[_E]: ...
    def items(cls: type[_E]) -> list[tuple[str, _E]]: ...

class Repeated(MutableSequence[_T]):
    """A repeated field."""

    @overload
    def __getitem__(self, index: SupportsIndex) -> _T: ...
    @overload
    def __getitem__(self, index: slice) -> list[_T]: ...  # type: ignore[override]
    @overload
    def __setitem__(self, index: SupportsIndex, value: _T) -> None: ...
    @overload
    def __setitem__(self, index: slice, value: Iterable[_T]) -> None: ...
    def __delitem__(self, index: SupportsIndex | slice) -> None: ...
    def __len__(self) -> int: ...
    def insert(self, index: SupportsIndex, value: _T) -> None: ...
    def sort(self, *, key: Any = ..., reverse: bool = ...) -> None: ...
    def MergeFrom(self, other: Iterable[_T]) -> None: ...

class RepeatedMessages(Repeated[_T]):
    """A repeated field of messages."""

    def add(self, **kwargs: Any) -> _T: ...

class ScalarMap(MutableMapping[_K, _T]):
    """A map field."""

    def __getitem__(self, key: _K) -> _T: ...
    def __setitem__(self, key: _K, value: _T) -> None: ...
    def __delitem__(self, key: _K) -> None: ...
    def __iter__(self) -> Iterator[_K]: ...
    def __len__(self) -> int: ...
    def MergeFrom(self, other: Mapping[_K, _T]) -> None: ...

class MessageMap(ScalarMap[_K, _T]):
    """A map field of messages. `[key]` inserts a missing entry."""

    def get_or_create(self, key: _K) -> _T: ...

class UnaryUnary[Request, Response](grpc.UnaryUnaryMultiCallable[Request, Response]):
    """An RPC. Calling it with a request returns the response; raises grpc.RpcError."""

    def __call__(
        self,
        request: Request,
        timeout: float | None = None,
        metadata: _Metadata | None = None,
        credentials: Any = None,
        wait_for_ready: bool | None = None,
        compression: Any = None,
    ) -> Response: ...
    def with_call(
        self,
        request: Request,
        timeout: float | None = None,
        metadata: _Metadata | None = None,
        credentials: Any = None,
        wait_for_ready: bool | None = None,
        compression: Any = None,
    ) -> tuple[Response, Any]: ...

class StreamStream[Request, Response](grpc.StreamStreamMultiCallable[Request, Response]):
    """An RPC with a stream of requests and a stream of responses."""

    def __call__(
        self,
        request_iterator: Iterator[Request],
        timeout: float | None = None,
        metadata: _Metadata | None = None,
        credentials: Any = None,
        wait_for_ready: bool | None = None,
        compression: Any = None,
    ) -> Iterator[Response]: ...

class AsyncCall[Request, Response](grpc.aio.UnaryUnaryCall[Request, Response], Awaitable[Response]):
    """A pending call. Awaiting it returns the response; raises grpc.aio.AioRpcError."""

class AsyncUnaryUnary[Request, Response](grpc.aio.UnaryUnaryMultiCallable[Request, Response]):
    """An RPC. Awaiting the result of a call returns the response."""

    def __call__(
        self,
        request: Request,
        timeout: float | None = None,
        metadata: _Metadata | None = None,
        credentials: Any = None,
        wait_for_ready: bool | None = None,
        compression: Any = None,
    ) -> AsyncCall[Request, Response]: ...

class AsyncStreamCall[Request, Response](grpc.aio.StreamStreamCall[Request, Response]):
    """An open stream."""

    def __aiter__(self) -> AsyncIterator[Response]: ...

class AsyncStreamStream[Request, Response](grpc.aio.StreamStreamMultiCallable[Request, Response]):
    """An RPC with a stream of requests and a stream of responses."""

    def __call__(
        self,
        request_iterator: AsyncIterator[Request] | Iterator[Request] | None = None,
        timeout: float | None = None,
        metadata: _Metadata | None = None,
        credentials: Any = None,
        wait_for_ready: bool | None = None,
        compression: Any = None,
    ) -> AsyncStreamCall[Request, Response]: ...

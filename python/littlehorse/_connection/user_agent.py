"""Tells the server whether a caller takes the names of blobs. Other callers get small files inline (03/E-9406)."""

USER_AGENT = ("grpc.primary_user_agent", "littlehorse-engine")
"""The option of a channel whose calls get the names."""
INLINE_FILES = ("lh-inline-files", "1")
"""The header with which a call on such a channel gets the files inline nevertheless."""

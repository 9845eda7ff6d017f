"""Shortens a text to a number of bytes."""


def truncate_text(text: str, most_bytes: int) -> str:
    """Truncates a text in the middle, and inserts a note with the number of omitted bytes."""
    if len(text) * 4 <= most_bytes:  # UTF-8 has at most four bytes per character
        return text
    return truncate_bytes(text.encode(), most_bytes)


def truncate_bytes(data: bytes | bytearray, most_bytes: int, omitted: int = 0) -> str:
    """Does the same for UTF-8, of whose middle `omitted` bytes have been dropped before."""
    if (size := len(data) + omitted) <= most_bytes:
        return data.decode()
    half = most_bytes // 2
    note = f"\n[... {size - 2 * half:,} of {size:,} bytes are left out here ...]\n"
    return data[:half].decode(errors="ignore") + note + data[-half:].decode(errors="ignore")

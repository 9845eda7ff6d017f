"""Words the warning about a field that a run does not read, which a worker or the server has found (03/E-6315)."""


def ignored_field_text(path: str) -> str:
    """Returns the end of a sentence that begins with the event or the request."""
    return f" has the field {path!r}, which this run ignores"

"""Reads the status of a run or a step, as the contract or the dashboard writes it."""

_OF_DASHBOARD = {"FAILED": "ERROR", "STOPPED": "HALTED", "STOPPING": "HALTING"}


def run_status(text: str) -> str:
    """Returns the contract's name. Other text is returned in capitals, for the parser's check of choices."""
    return _OF_DASHBOARD.get(text.upper(), text.upper())

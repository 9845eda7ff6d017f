"""Records what the tasks of the samples do, in place of banks, shops and models."""

EFFECTS: list[str] = []

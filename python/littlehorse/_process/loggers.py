"""Names the loggers of private modules, which operators see in logs and use in their configurations."""

import logging


def logger_of(module: str) -> logging.Logger:
    """Returns the logger of a module, whose name has no marks of privacy: `littlehorse.server.app`."""
    return logging.getLogger(module.replace("._", "."))

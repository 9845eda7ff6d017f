"""All three applications, for `lh dev`. In production, each team deploys and serves its own file."""

from orders import checkout
from payments import charge, settle
from shipping import ship

__all__ = ["charge", "checkout", "settle", "ship"]

"""Defines the settings of a server in a cluster; `config.SETTINGS` includes them."""

from __future__ import annotations

from pathlib import Path

from littlehorse._server.settings.setting import Setting, parse_address, parse_switch

COPIES_ALLOWED = (3, 5)
"""Fewer copies tolerate no failure, and an even number tolerates no more than the next lower odd number."""
REPLACE_AFTER_SECONDS = 900
"""Default time for which a silent server keeps its replicas. A restart or an upgrade takes less."""
REPLACE_AFTER_SECONDS_MIN = 10
"""A busy server can miss a few rounds of planning."""
REPLACE_AFTER_SECONDS_MAX = 7 * 86400


def parse_addresses(text: str) -> str:
    """Parses a list of HOST:PORT, separated by commas. Raises ValueError."""
    return ",".join(dict.fromkeys(parse_address(address.strip()) for address in text.split(",")))


def parse_copies(text: str) -> int:
    """Parses a number of copies that tolerates the loss of a server. Raises ValueError."""
    if text not in map(str, COPIES_ALLOWED):
        raise ValueError(f"{text!r} is not 3 or 5")
    return int(text)


def parse_replace_after(text: str) -> int:
    """Parses the seconds after which a silent server is replaced. Raises ValueError."""
    least, most = REPLACE_AFTER_SECONDS_MIN, REPLACE_AFTER_SECONDS_MAX
    if not (text.isdecimal() and least <= int(text) <= most):
        raise ValueError(f"{text!r} is not a whole number of seconds from {least} to {most}")
    return int(text)


CLUSTER_SETTINGS: tuple[Setting, ...] = (
    Setting(
        "join", "HOST:PORT,...", None, parse_addresses, "addresses",
        "Addresses of one or more servers of a cluster, as clients reach them. A server without data joins that "
        "cluster, and waits until one of them answers. Ignored once this server is a member.",
    ),
    Setting(
        "servers", "HOST:PORT,...", None, parse_addresses, "addresses",
        "Addresses of all servers of a cluster, as clients reach them, the same list for each. A server without data "
        "joins those that have data. If all are reachable and none has data, the first one starts a new cluster.",
    ),
    Setting(
        "zone", "NAME", "", str, "name",
        "The rack or data centre of this server, which can fail as a whole. Each zone leads the same number of shards.",
    ),
    Setting(
        "copies", "N", None, parse_copies, "count",
        "How many servers of a cluster store each shard: 3 or 5. Unset = all of them. With fewer copies than "
        "servers, capacity grows with every server. The cluster stores the number once all its servers have it; then "
        "only `lh cluster set copies` changes it.",
    ),
    Setting(
        "replace_after", "SECONDS", str(REPLACE_AFTER_SECONDS), parse_replace_after, "seconds",
        "With --copies, how long a server may be silent before others take over its shards. The value of the "
        "metadata leader applies, so give all servers the same.",
    ),
    Setting(
        "peer_listen", "HOST:PORT", None, parse_address, "address",
        "Address where the other servers connect. Unset = any free port, if only clients on this machine can connect.",
    ),
    Setting(
        "peer_advertise", "HOST:PORT", None, parse_address, "address",
        "Address at which the other servers reach that port, if it differs, for example behind a mapped container "
        "port. Needs --peer-listen.",
    ),
    Setting(
        "peer_cert", "FILE", None, Path, "PEM file",
        "The certificate that this server presents to the others.",
    ),
    Setting("peer_key", "FILE", None, Path, "PEM file", "The private key of that certificate, without a password."),
    Setting(
        "peer_ca", "FILE", None, Path, "PEM file",
        "The authority that signs the certificates of all servers; the server accepts no others.",
    ),
    Setting(
        "peer_plain_text", "on/off", "off", parse_switch, "switch; the flag alone means on",
        "Let servers talk without certificates, in a network that only they use: anyone who can reach the port can "
        "read and change everything.",
    ),
)  # fmt: skip

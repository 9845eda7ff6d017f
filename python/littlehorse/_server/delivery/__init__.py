"""Sends messages to other systems, for webhooks and notification channels: `retry_loop` repeats each message until it
is accepted, `http_post` and `mail` make one attempt, `signature` signs requests, `retry_after` reads the delay that a
receiver requests, and `errors` has the outcomes."""

"""Notifies operators of problems: `problems` finds them, `channel` stores their receivers, `notifier` decides what is
new, `message` puts it into words, `formats` writes these for each kind of receiver, `delivery` sends them, and
`deferred` keeps e-mails that some recipients still lack. `stuck_forms` finds the problems of one topic, and `people/`
tells staff about their forms through the same channels."""

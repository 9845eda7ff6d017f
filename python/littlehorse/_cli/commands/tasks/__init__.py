"""Commands for tasks: they execute one, control their queues, and list their workers."""

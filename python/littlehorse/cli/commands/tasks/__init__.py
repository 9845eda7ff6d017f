"""Commands for tasks: `lh tasks start` executes one, `lh work` runs the workers of a module."""

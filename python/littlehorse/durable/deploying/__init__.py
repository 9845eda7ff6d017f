"""Registers workflows and tasks with everything that they use, and checks what that does to open runs."""

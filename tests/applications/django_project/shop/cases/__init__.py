"""Tests for the runner of Django, which tests/applications/test_django.py starts."""

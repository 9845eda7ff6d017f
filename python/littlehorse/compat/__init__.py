"""Keeps imports working that were written for the published client or for an earlier release of this package."""

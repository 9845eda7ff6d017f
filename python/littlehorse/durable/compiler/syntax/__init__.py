"""Walks, copies and builds syntax trees, and knows the scopes of their names."""

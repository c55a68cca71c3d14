"""Generates and checks the manual. The entry point is tests/scripts/reference.py."""

"""Runs the test suites of tests/suites.toml. The entry point is tests/run.py."""

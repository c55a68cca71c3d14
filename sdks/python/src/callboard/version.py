"""The SDK's version."""

VERSION = "0.3.0"

"""A second implementation of the query language, to compare the node with.

It follows docs/query-language.md and docs/search.md, and shares no code with the node. If the two
disagree, correct the one that contradicts the manual.
"""

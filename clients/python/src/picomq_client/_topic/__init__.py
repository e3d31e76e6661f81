"""The handle of a topic, with its settings and its layout."""

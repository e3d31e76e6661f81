"""Lets a client go on at another node of its cluster. `navigator.py` has the rules."""

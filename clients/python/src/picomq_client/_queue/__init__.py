"""The handle of a queue. `Queue` inherits each group of its methods from a module of this package."""

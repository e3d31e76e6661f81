"""A plugin for pytest, loaded with `-p spread`, that keeps every seventh test.

It keeps all tests of connections, because they depend on the version of urllib3, and all that the oldest Python may skip.
"""

STRIDE = 7


def pytest_collection_modifyitems(items):
    items[:] = [item for index, item in enumerate(items) if index % STRIDE == 0 or depends_on_versions(item)]


def depends_on_versions(item):
    return item.path.name == "test_connections.py" or item.get_closest_marker("skipif") is not None

import ast
from graphlib import TopologicalSorter
from pathlib import Path

import picomq_client

PACKAGE = Path(picomq_client.__file__).parent


def files_imported_by(file):
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.ImportFrom) and node.level > 0:
            source = file.parents[node.level - 1].joinpath(*(node.module or "").split("."))
            for path in [source, *(source / alias.name for alias in node.names)]:
                if path.with_suffix(".py").exists():
                    yield path.with_suffix(".py")


def test_no_modules_import_each_other_even_for_types():
    imports = {file: set(files_imported_by(file)) for file in PACKAGE.rglob("*.py")}
    assert PACKAGE / "_worker/job.py" in imports[PACKAGE / "_worker/reporter.py"]
    # Sorting raises an error that lists the files of a cycle.
    assert set(TopologicalSorter(imports).static_order()) == set(imports)

"""Prints the positions and times of a Parquet file, in microseconds, as fastparquet reads them."""
import json
import sys

import fastparquet
import pandas

frame = fastparquet.ParquetFile(sys.argv[1]).to_pandas()


def number(cell):
    if pandas.isna(cell):
        return None
    return cell.value // 1000 if isinstance(cell, pandas.Timestamp) else int(cell)


print(json.dumps([[number(cell) for cell in row] for row in frame[["segment", "seq", "timestamp", "event_time"]].itertuples(index=False)]))

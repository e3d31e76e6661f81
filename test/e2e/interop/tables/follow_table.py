"""
Follows the snapshots of tables with PyIceberg or Spark, for `followers.ts`. Each line of the input asks one follower for its new rows, and
is answered by a line with them or with its error.
"""
import json
import os
import sys

COLUMNS = ["seq", "n", "m"]


class IncrementalScans:
    """Scans the whole table once, and from then on what was appended since the last snapshot that it saw."""

    def __init__(self, request):
        self.location = request["location"]
        self.snapshot_id = None

    def poll(self):
        from pyiceberg.table import StaticTable

        table = StaticTable.from_metadata(self.location)
        if self.snapshot_id == table.current_snapshot().snapshot_id:
            return []
        is_first = self.snapshot_id is None
        scan = table.scan() if is_first else table.incremental_append_scan(from_snapshot_id_exclusive=self.snapshot_id)
        rows = scan.to_arrow().to_pylist()
        self.snapshot_id = table.current_snapshot().snapshot_id
        return rows

    def close(self):
        pass


class StreamingRead:
    """A query that either keeps running, and so keeps its schema, or starts from its checkpoint for each poll."""

    def __init__(self, request):
        self.request = request
        self.query = None
        self.rows = []

    def scan(self):
        """Reads the current snapshot whole, and returns its time."""
        location = self.request["location"]
        snapshots = spark_session().read.format("iceberg").load(f"{location}#snapshots")
        current = snapshots.selectExpr("snapshot_id", "unix_millis(committed_at) as time").orderBy("time").collect()[-1]
        rows = spark_session().read.format("iceberg").option("versionAsOf", current.snapshot_id).load(location)
        self.rows.extend(row.asDict() for row in rows.collect())
        return current.time

    def start(self):
        skips = str(self.request["skipsChanges"]).lower()
        options = {"streaming-skip-overwrite-snapshots": skips, "streaming-skip-delete-snapshots": skips}
        if self.request["startsWithScan"] and not os.path.exists(self.request["checkpoint"]):
            options["stream-from-timestamp"] = self.scan()
        source = spark_session().readStream.format("iceberg").options(**options).load(self.request["location"])
        sink = source.writeStream.foreachBatch(lambda batch, _: self.rows.extend(row.asDict() for row in batch.collect()))
        return sink.option("checkpointLocation", self.request["checkpoint"]).trigger(processingTime="300 milliseconds").start()

    def poll(self):
        self.query = self.query or self.start()
        self.query.processAllAvailable()
        if self.request["keepsRunning"]:
            # The first call may have ended with a look at the table from before this poll.
            self.query.processAllAvailable()
        else:
            self.close()
        rows, self.rows = self.rows, []
        return rows

    def close(self):
        if self.query is not None:
            self.query.stop()
        self.query = None


def spark_session():
    from pyspark.sql import SparkSession

    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    options = {
        "spark.driver.extraClassPath": f"{os.environ['ICEBERG_JARS']}/*",
        "spark.driver.extraJavaOptions": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1",
        "spark.sql.catalog.default_iceberg": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.default_iceberg.type": "hadoop",
        "spark.sql.catalog.default_iceberg.warehouse": os.getcwd(),
        "spark.sql.catalog.default_iceberg.cache-enabled": "false",
        "spark.log.level": "OFF",
        "spark.ui.enabled": "false",
    }
    return SparkSession.builder.master("local[1]").config(map=options).getOrCreate()


def answer(request):
    if "checkpoint" not in request:
        for follower in followers.values():
            follower.close()
        followers.clear()
        return {}
    follower = followers.setdefault(request["checkpoint"], follower_class(request))
    try:
        rows = follower.poll()
    except Exception as error:
        return {"error": str(error)}
    return {"rows": [{name: None if row[name] is None else float(row[name]) for name in COLUMNS if name in row} for row in rows]}


follower_class = {"pyiceberg": IncrementalScans, "spark": StreamingRead}[sys.argv[1]]
followers = {}
# Spark's JVM inherits the standard output, and prints warnings to it.
answers = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)
for line in sys.stdin:
    print(json.dumps(answer(json.loads(line))), file=answers, flush=True)

import os
import signal

from picomq_client import Client

name = os.environ["QUEUE"]
# A process in the background of a shell ignores the signal.
signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    with Client(os.environ["PICO_ENDPOINT"]).group(name).consume(name) as consumer:
        signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
        for record in consumer:
            print(record.text)
    print("stopped")
except KeyboardInterrupt:
    print("interrupted")

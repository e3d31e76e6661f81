"""Uses boto3 with its default settings, and prints what it saw as JSON. The endpoint and the keys come from the environment."""
import json
import os
import sys
import threading

import boto3


def tour():
    sqs = boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    dead = sqs.create_queue(QueueName="boto-dead")["QueueUrl"]
    dead_arn = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    policy = json.dumps({"deadLetterTargetArn": dead_arn, "maxReceiveCount": 1})
    url = sqs.create_queue(QueueName="boto", Attributes={"RedrivePolicy": policy}, tags={"team": "mail"})["QueueUrl"]
    attributes = {"raw": {"DataType": "Binary", "BinaryValue": b"\x00\xff"}}
    sqs.send_message(QueueUrl=url, MessageBody="grüße <&>\r\n😀", MessageAttributes=attributes)

    def receive(queue):
        return sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20, MessageAttributeNames=["All"])["Messages"][0]

    def release(queue):
        sqs.change_message_visibility(QueueUrl=queue, ReceiptHandle=receive(queue)["ReceiptHandle"], VisibilityTimeout=0)

    def raised(call, **arguments):
        try:
            call(**arguments)
        except Exception as error:
            return type(error).__name__

    release(url)
    release(dead)
    sqs.start_message_move_task(SourceArn=dead_arn)
    message = receive(url)
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    return {
        "body": message["Body"],
        "raw": message["MessageAttributes"]["raw"]["BinaryValue"].hex(),
        "tags": sqs.list_queue_tags(QueueUrl=url)["Tags"],
        "pages": len(list(sqs.get_paginator("list_queues").paginate(QueueNamePrefix="boto", PaginationConfig={"PageSize": 1}))),
        "exceptions": [
            raised(sqs.get_queue_url, QueueName="missing"),
            raised(sqs.create_queue, QueueName="boto", Attributes={"DelaySeconds": "5"}),
            raised(sqs.delete_message, QueueUrl=url, ReceiptHandle="wrong"),
            raised(sqs.change_message_visibility, QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=5),
            raised(sqs.send_message_batch, QueueUrl=url, Entries=[]),
            raised(sqs.add_permission, QueueUrl=url, Label="a", AWSAccountIds=["1"], Actions=["SendMessage"]),
        ],
    }


def load(queue):
    """Sends, receives and deletes until stdin ends. An exception that the SDK's own retries let through ends the program."""
    sqs = boto3.client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    url = sqs.get_queue_url(QueueName=queue)["QueueUrl"]
    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    unseen = set()
    sent = 0
    while reader.is_alive() or unseen:
        if reader.is_alive():
            sent += 1
            unseen.add(str(sent))
            sqs.send_message(QueueUrl=url, MessageBody=str(sent))
        for message in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1, MaxNumberOfMessages=10).get("Messages", []):
            unseen.discard(message["Body"])
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
            print("done", message["Body"], flush=True)
    return {"sent": sent}


print(json.dumps({"tour": tour, "load": load}[sys.argv[1]](*sys.argv[2:])))

// The driver for franz-go. See ../drivers.ts for the protocol.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

type record struct {
	Key       *string      `json:"key"`
	Value     *string      `json:"value"`
	Headers   [][2]*string `json:"headers"`
	Partition int32        `json:"partition"`
	Offset    int64        `json:"offset"`
}

type command struct {
	Name     string
	Address  string
	Topic    string
	Codec    string
	Records  []record
	Group    string
	Count    int
	Protocol string
}

var codecs = map[string]kgo.CompressionCodec{
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func main() {
	var input command
	check(json.Unmarshal([]byte(os.Args[1]), &input))
	run := consume
	if input.Name == "produce" {
		run = produce
	}
	check(json.NewEncoder(os.Stdout).Encode(run(input)))
}

func produce(input command) []record {
	options := []kgo.Opt{kgo.SeedBrokers(input.Address), kgo.DefaultProduceTopic(input.Topic)}
	if codec, ok := codecs[input.Codec]; ok {
		options = append(options, kgo.ProducerBatchCompression(codec))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	var batch []*kgo.Record
	for _, source := range input.Records {
		next := &kgo.Record{Key: toBytes(source.Key), Value: toBytes(source.Value)}
		for _, header := range source.Headers {
			next.Headers = append(next.Headers, kgo.RecordHeader{Key: *header[0], Value: toBytes(header[1])})
		}
		batch = append(batch, next)
	}
	check(client.ProduceSync(context.Background(), batch...).FirstErr())
	return []record{}
}

func consume(input command) []record {
	options := []kgo.Opt{kgo.SeedBrokers(input.Address), kgo.ConsumerGroup(input.Group), kgo.ConsumeTopics(input.Topic)}
	if input.Protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	records := []record{}
	for len(records) < input.Count {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		for _, fetched := range fetches.Records() {
			headers := [][2]*string{}
			for _, header := range fetched.Headers {
				headers = append(headers, [2]*string{&header.Key, toText(header.Value)})
			}
			records = append(records, record{toText(fetched.Key), toText(fetched.Value), headers, fetched.Partition, fetched.Offset})
		}
	}
	check(client.CommitUncommittedOffsets(context.Background()))
	return records
}

func toBytes(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

func toText(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	text := string(bytes)
	return &text
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

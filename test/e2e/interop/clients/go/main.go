// Runs one command with the official Go client and its default settings. ../driver.ts describes the input and output.
package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	durablestreams "github.com/durable-streams/durable-streams/packages/client-go"
)

type command struct {
	Name        string
	URL         string
	ContentType string
	Items       []json.RawMessage
	Offset      string
	Live        string
	Seq         string
	Epoch       int
}

type message map[string]any

func main() {
	var input command
	err := json.NewDecoder(os.Stdin).Decode(&input)
	if err == nil {
		err = run(context.Background(), input)
	}
	if err != nil {
		emit(message{"error": errorName(err), "detail": err.Error()})
		os.Exit(1)
	}
}

func run(ctx context.Context, input command) error {
	client := durablestreams.NewClient()
	stream := client.Stream(input.URL)
	stream.SetContentType(input.ContentType)
	bodies, err := toBodies(input)
	if err != nil {
		return err
	}
	switch input.Name {
	case "create":
		return stream.Create(ctx, durablestreams.WithContentType(input.ContentType))
	case "append":
		return appendEach(ctx, stream, input, bodies)
	case "produce":
		return produce(ctx, client, input, bodies)
	case "head":
		metadata, err := stream.Head(ctx)
		if err == nil {
			emit(message{"contentType": metadata.ContentType, "offset": metadata.NextOffset, "closed": metadata.StreamClosed})
		}
		return err
	case "read", "follow":
		return read(ctx, stream, input)
	case "close":
		var options []durablestreams.CloseOption
		if len(bodies) > 0 {
			options = append(options, durablestreams.WithCloseData(bodies[0]))
		}
		_, err := stream.Close(ctx, options...)
		return err
	case "delete":
		return stream.Delete(ctx)
	}
	return fmt.Errorf("unknown command %q", input.Name)
}

func appendEach(ctx context.Context, stream *durablestreams.Stream, input command, bodies [][]byte) error {
	var options []durablestreams.AppendOption
	if input.Seq != "" {
		options = append(options, durablestreams.WithSeq(input.Seq))
	}
	for _, body := range bodies {
		if _, err := stream.Append(ctx, body, options...); err != nil {
			return err
		}
	}
	return nil
}

func produce(ctx context.Context, client *durablestreams.Client, input command, bodies [][]byte) error {
	var mutex sync.Mutex
	var failures []error
	config := durablestreams.DefaultIdempotentProducerConfig()
	config.ContentType = input.ContentType
	config.Epoch = input.Epoch
	// Flush succeeds even if a batch was dropped; only this callback hears of it.
	config.OnError = func(err error) {
		mutex.Lock()
		defer mutex.Unlock()
		failures = append(failures, err)
	}
	producer, err := client.IdempotentProducer(input.URL, "producer", config)
	if err != nil {
		return err
	}
	for _, body := range bodies {
		if err := producer.Append(body); err != nil {
			return err
		}
	}
	if err := producer.Flush(ctx); err != nil {
		return err
	}
	return errors.Join(failures...)
}

func read(ctx context.Context, stream *durablestreams.Stream, input command) error {
	options := []durablestreams.ReadOption{durablestreams.WithLive(durablestreams.LiveMode(input.Live))}
	if input.Offset != "" {
		options = append(options, durablestreams.WithOffset(durablestreams.Offset(input.Offset)))
	}
	for chunk, err := range stream.Chunks(ctx, options...) {
		if err != nil {
			return err
		}
		if len(chunk.Data) > 0 && input.ContentType == "application/json" {
			emit(message{"values": json.RawMessage(chunk.Data)})
		} else if len(chunk.Data) > 0 {
			emit(message{"bytes": chunk.Data})
		}
		if chunk.StreamClosed {
			break
		}
	}
	return nil
}

func toBodies(input command) ([][]byte, error) {
	bodies := make([][]byte, len(input.Items))
	for index, item := range input.Items {
		if input.ContentType == "application/json" {
			bodies[index] = item
			continue
		}
		var text string
		if err := json.Unmarshal(item, &text); err != nil {
			return nil, err
		}
		bodies[index] = []byte(text)
		if !strings.HasPrefix(input.ContentType, "text/") {
			decoded, err := base64.StdEncoding.DecodeString(text)
			if err != nil {
				return nil, err
			}
			bodies[index] = decoded
		}
	}
	return bodies, nil
}

func errorName(err error) string {
	switch {
	case errors.Is(err, durablestreams.ErrStreamNotFound):
		return "not found"
	case errors.Is(err, durablestreams.ErrStreamClosed):
		return "closed"
	case errors.Is(err, durablestreams.ErrStreamExists), errors.Is(err, durablestreams.ErrSeqConflict):
		return "conflict"
	case errors.Is(err, durablestreams.ErrStaleEpoch):
		return "stale epoch"
	}
	return "other"
}

func emit(output message) {
	if err := json.NewEncoder(os.Stdout).Encode(output); err != nil {
		panic(err)
	}
}

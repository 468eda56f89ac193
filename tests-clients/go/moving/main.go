// These are the franz-go clients of ../../links/running_clients.py, which describes the arguments and the output.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	topic         = "letters"
	partitions    = 3
	writeInterval = 50 * time.Millisecond
)

var stopsWriting atomic.Bool

func main() {
	for _, name := range os.Args[1:] {
		serve := read
		if strings.HasSuffix(name, "-producer") {
			serve = write
		}
		go func() {
			if err := serve(name); err != nil {
				fmt.Println("error", name, err)
			}
		}()
	}
	_, _ = os.Stdin.Read(make([]byte, 1))
	stopsWriting.Store(true)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func connect(name string, options ...kgo.Opt) (*kgo.Client, error) {
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string { return time.Now().Format("15:04:05.000 ") + name + " " })
	seeds := []string{os.Getenv("BOOTSTRAP")}
	// Without this option a producer fails its records when a demoted cluster responds with REBOOTSTRAP_REQUIRED.
	rebootstrap := kgo.OnRebootstrapRequired(func() ([]string, error) { return seeds, nil })
	return kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), rebootstrap, kgo.ClientID(name), kgo.WithLogger(logger))...)
}

func write(name string) error {
	client, err := connect(name, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	for number := int32(0); !stopsWriting.Load(); number++ {
		record := &kgo.Record{Topic: topic, Partition: number % partitions, Value: fmt.Appendf(nil, "%s:%d", name, number)}
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			if err != nil {
				fmt.Println("error", name, err)
			} else {
				fmt.Println("wrote", name, record.Partition, record.Offset, string(record.Value))
			}
		})
		time.Sleep(writeInterval)
	}
	if err := client.Flush(context.Background()); err != nil {
		return err
	}
	fmt.Println("ended", name)
	return nil
}

func read(name string) error {
	options := []kgo.Opt{kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	if strings.HasSuffix(name, "-classic") {
		sessionTimeout, err := time.ParseDuration(os.Getenv("SESSION_TIMEOUT_MS") + "ms")
		if err != nil {
			return err
		}
		options = append(options, kgo.ConsumerGroup(name), kgo.SessionTimeout(sessionTimeout))
	}
	client, err := connect(name, options...)
	if err != nil {
		return err
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachRecord(func(record *kgo.Record) {
			fmt.Println("read", name, record.Partition, record.Offset, string(record.Value))
		})
		for _, failed := range fetches.Errors() {
			// With these two errors franz-go only says that it joins its group again, or continues before a lost tail.
			var session *kgo.ErrGroupSession
			var loss *kgo.ErrDataLoss
			if !errors.As(failed.Err, &session) && !errors.As(failed.Err, &loss) {
				return failed.Err
			}
		}
	}
}

// `racks CLIENT TOPIC RACK` is the consumer of ../../racks/follower_reads.py with franz-go or sarama. It never resets its offset.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

var seeds = strings.Split(os.Getenv("BOOTSTRAP"), ",")

func main() {
	consume := map[string]func(topic, rack, level string) error{"franz-go": withFranz, "sarama": withSarama}[os.Args[1]]
	for _, level := range []string{"read_committed", "read_uncommitted"} {
		go func() { fmt.Println("error", consume(os.Args[2], os.Args[3], level)) }()
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func withFranz(topic, rack, level string) error {
	isolation := kgo.ReadUncommitted()
	if level == "read_committed" {
		isolation = kgo.ReadCommitted()
	}
	start := kgo.NewOffset().At(0)
	options := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.Rack(rack), kgo.FetchIsolationLevel(isolation),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: start, 1: start}})}
	if interval, err := time.ParseDuration(os.Getenv("RECHECK_INTERVAL")); err == nil {
		options = append(options, kgo.RecheckPreferredReplicaInterval(interval))
	}
	client, err := kgo.NewClient(options...)
	for err == nil {
		fetches := client.PollFetches(context.Background())
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(level, record.Partition, string(record.Value)) })
		err = fetches.Err()
	}
	return err
}

func withSarama(topic, rack, level string) error {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.RackID = rack
	if level == "read_committed" {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer, err := sarama.NewConsumer(seeds, config)
	if err != nil {
		return err
	}
	ended := make(chan error)
	for partition := range int32(2) {
		records, err := consumer.ConsumePartition(topic, partition, 0)
		if err != nil {
			return err
		}
		go func() {
			for record := range records.Messages() {
				fmt.Println(level, record.Partition, string(record.Value))
			}
			ended <- fmt.Errorf("the consumer of partition %d has shut down", partition)
		}()
	}
	return <-ended
}

// Writes three records, and reads them in a consumer group. Needs franz-go.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	client, err := kgo.NewClient(
		kgo.SeedBrokers("localhost:9092"),
		kgo.ConsumerGroup("readers"), // A new group begins with the oldest record.
		kgo.ConsumeTopics("greetings"),
		kgo.DisableAutoCommit(),
	)
	check(err)
	defer client.Close()

	for _, name := range []string{"Ottla", "Felice", "Milena"} {
		record := &kgo.Record{Topic: "greetings", Key: []byte(name), Value: []byte("Dear " + name)}
		// ProduceSync waits until the broker has acknowledged the record.
		check(client.ProduceSync(ctx, record).FirstErr())
	}

	for count := 0; count < 3; { // A service would loop until it is stopped.
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			fmt.Println(record.Offset, string(record.Value))
			count++
		}
		check(client.CommitUncommittedOffsets(ctx)) // Commit after the work, so that a crash skips nothing.
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

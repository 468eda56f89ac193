// Starts the image by Testcontainers for Go, prints its address, and stops it when stdin is closed.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	ctx := context.Background()
	container, err := kafka.Run(ctx, os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("bootstrap.servers=%s\n", brokers[0])
	_, _ = io.Copy(io.Discard, os.Stdin)
	if err := container.Terminate(ctx); err != nil {
		log.Fatal(err)
	}
}

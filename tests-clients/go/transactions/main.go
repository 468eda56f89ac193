// Carries out the orders of ../../transactions/orders.py by franz-go, with its default settings.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	patience   = 90 * time.Second
	quiet      = 500 * time.Millisecond
	partitions = 3
)

var bootstrap = os.Getenv("BOOTSTRAP")

// producer is a client that writes. If it also reads in a group, it has a session, which sends the offsets itself when a
// transaction ends.
type producer struct {
	client  *kgo.Client
	session *kgo.GroupTransactSession
	failed  error // The error of a sent record.
}

func main() {
	producers := map[string]*producer{}
	orders := bufio.NewScanner(os.Stdin)
	for orders.Scan() {
		found, err := carryOut(producers, strings.Split(orders.Text(), "\t"))
		if err != nil {
			fmt.Println("error\t" + strings.Join(strings.Fields(err.Error()), " "))
			continue
		}
		fmt.Println(strings.Join(append([]string{"ok"}, found...), "\t"))
	}
}

func carryOut(producers map[string]*producer, words []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	name := words[1]
	switch words[0] {
	case "producer":
		options := []kgo.Opt{kgo.TransactionalID(words[2])}
		if timeoutMs := number(words[3]); timeoutMs != 0 {
			options = append(options, kgo.TransactionTimeout(time.Duration(timeoutMs)*time.Millisecond))
		}
		client, err := connect(options...)
		if err != nil {
			return nil, err
		}
		producers[name] = &producer{client: client}
		// Normally the client asks for its producer id when it needs it. Here the request has to end another producer's transaction.
		_, _, err = client.ProducerID(ctx)
		return nil, err
	case "worker":
		session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(words[2]),
			kgo.ConsumerGroup(words[3]), kgo.ConsumeTopics(words[4]), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			return nil, err
		}
		producers[name] = &producer{client: session.Client(), session: session}
		return nil, nil
	case "read":
		return read(words[1], words[2], number(words[3]))
	case "committed":
		return committed(ctx, words[1], words[2])
	}
	p := producers[name]
	switch words[0] {
	case "begin":
		p.failed = nil
		return nil, p.client.BeginTransaction()
	case "commit":
		return nil, p.commit(ctx)
	case "abort":
		return nil, p.abort(ctx)
	case "send":
		record := &kgo.Record{Topic: words[2], Partition: int32(number(words[3])), Value: []byte(words[4])}
		p.client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { p.failed = errors.Join(p.failed, err) })
		return nil, nil
	case "flush":
		return nil, errors.Join(p.client.Flush(ctx), p.failed)
	case "take":
		return take(ctx, p.client, number(words[2]))
	case "offsets":
		return nil, nil
	case "close":
		p.client.Close()
		delete(producers, name)
		return nil, nil
	}
	return nil, fmt.Errorf("unknown order %s", words[0])
}

func (p *producer) commit(ctx context.Context) error {
	if p.session != nil {
		committed, err := p.session.End(ctx, kgo.TryCommit)
		if err == nil && !committed {
			err = errors.New("aborted instead")
		}
		return err
	}
	if err := errors.Join(p.client.Flush(ctx), p.failed); err != nil {
		return err
	}
	return p.client.EndTransaction(ctx, kgo.TryCommit)
}

func (p *producer) abort(ctx context.Context) error {
	if p.session != nil {
		_, err := p.session.End(ctx, kgo.TryAbort)
		return err
	}
	if err := p.client.AbortBufferedRecords(ctx); err != nil {
		return err
	}
	return p.client.EndTransaction(ctx, kgo.TryAbort)
}

func connect(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

func take(ctx context.Context, client *kgo.Client, count int) ([]string, error) {
	var found []string
	for len(found) < count && ctx.Err() == nil {
		fetches := client.PollRecords(ctx, count-len(found))
		if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
		fetches.EachRecord(func(record *kgo.Record) {
			found = append(found, fmt.Sprintf("%d:%d:%s", record.Partition, record.Offset, record.Value))
		})
	}
	return found, nil
}

func read(level, topic string, count int) ([]string, error) {
	offsets := map[int32]kgo.Offset{}
	for partition := range int32(partitions) {
		offsets[partition] = kgo.NewOffset().AtStart()
	}
	isolation := map[string]kgo.IsolationLevel{"committed": kgo.ReadCommitted(), "uncommitted": kgo.ReadUncommitted()}[level]
	client, err := connect(kgo.FetchIsolationLevel(isolation),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets}))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	found, err := take(ctx, client, count)
	if err != nil {
		return nil, err
	}
	ctx, cancel = context.WithTimeout(context.Background(), quiet)
	defer cancel()
	more, err := take(ctx, client, 1<<20)
	return append(found, more...), err
}

func committed(ctx context.Context, group, topic string) ([]string, error) {
	client, err := connect()
	if err != nil {
		return nil, err
	}
	defer client.Close()

	// The response to EndTxn precedes the markers. Pending offsets hold a request up only if it names their partitions.
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group, request.RequireStable = group, true
	request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic}}
	for partition := range int32(partitions) {
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, partition)
	}
	for {
		found, err := fetchOffsets(ctx, client, request)
		if !errors.Is(err, kerr.UnstableOffsetCommit) {
			return found, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func fetchOffsets(ctx context.Context, client *kgo.Client, request *kmsg.OffsetFetchRequest) ([]string, error) {
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	var found []string
	err = kerr.ErrorForCode(response.ErrorCode)
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(partition.ErrorCode))
			if partition.Offset >= 0 {
				found = append(found, fmt.Sprintf("%d:%d", partition.Partition, partition.Offset))
			}
		}
	}
	return found, err
}

func number(text string) int {
	found, err := strconv.Atoi(text)
	if err != nil {
		panic(err)
	}
	return found
}

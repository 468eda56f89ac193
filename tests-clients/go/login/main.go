// Logs in by franz-go once for each given case.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type login struct {
	Name, Bootstrap, Mechanism, User, Password, Topic string
	// PEM files. Without an authority the client does not use TLS.
	Authority, Certificate string
}

func (l login) security() ([]kgo.Opt, error) {
	var options []kgo.Opt
	if l.Mechanism != "" {
		options = append(options, kgo.SASL(l.mechanism()))
	}
	if l.Authority == "" {
		return options, nil
	}
	authority, err := os.ReadFile(l.Authority)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if l.Certificate != "" {
		own, err := tls.LoadX509KeyPair(l.Certificate, l.Certificate)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{own}
	}
	return append(options, kgo.DialTLSConfig(config)), nil
}

func (l login) mechanism() sasl.Mechanism {
	credentials := scram.Auth{User: l.User, Pass: l.Password}
	switch l.Mechanism {
	case "SCRAM-SHA-256":
		return credentials.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return credentials.AsSha512Mechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: l.Password}.AsMechanism()
	}
	return plain.Auth{User: l.User, Pass: l.Password}.AsMechanism()
}

func (l login) run() error {
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	options, err := l.security()
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(l.Bootstrap), kgo.ConsumeTopics(l.Topic),
		kgo.ConsumerGroup(l.Name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: l.Topic, Value: []byte(l.Name)}).FirstErr(); err != nil {
		return err
	}
	for {
		fetches := client.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			if string(record.Value) == l.Name {
				return nil
			}
		}
	}
}

func main() {
	var logins []login
	if err := json.Unmarshal([]byte(os.Args[1]), &logins); err != nil {
		panic(err)
	}
	for _, one := range logins {
		outcome := "ok"
		if err := one.run(); err != nil {
			outcome = strings.ReplaceAll(err.Error(), "\n", " ")
		}
		fmt.Println(one.Name, outcome)
	}
}

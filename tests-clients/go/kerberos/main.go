// Opens many connections by sarama, whose Kerberos is not MIT's, and prints the outcome of each.
package main

import (
	"flag"
	"fmt"
	"sync"

	"github.com/IBM/sarama"
)

func main() {
	config := sarama.NewConfig()
	sasl := &config.Net.SASL
	sasl.Enable, sasl.Mechanism = true, sarama.SASLTypeGSSAPI
	sasl.GSSAPI = sarama.GSSAPIConfig{AuthType: sarama.KRB5_KEYTAB_AUTH, ServiceName: "kafka"}
	flag.StringVar(&sasl.GSSAPI.KerberosConfigPath, "conf", "", "the path of krb5.conf")
	flag.StringVar(&sasl.GSSAPI.KeyTabPath, "keytab", "", "the path of the keytab")
	flag.StringVar(&sasl.GSSAPI.Username, "user", "", "the principal without its realm")
	flag.StringVar(&sasl.GSSAPI.Realm, "realm", "", "the principal's realm")
	handshake := flag.Int("handshake", 1, "0 for raw tokens, 1 for SaslAuthenticate")
	count := flag.Int("connections", 1, "the number of connections")
	flag.Parse()
	sasl.Version = int16(*handshake)
	config.ApiVersionsRequest = *handshake > 0

	// The test's KDC has a short backlog, and sarama asks it for each connection.
	turns := make(chan struct{}, 4)
	var all sync.WaitGroup
	for range *count {
		all.Add(1)
		go func() {
			defer all.Done()
			turns <- struct{}{}
			defer func() { <-turns }()
			broker := sarama.NewBroker(flag.Arg(0))
			err := broker.Open(config)
			if err == nil {
				_, err = broker.GetMetadata(&sarama.MetadataRequest{Version: 1})
			}
			if err != nil {
				fmt.Println(err)
			} else {
				fmt.Println("ok")
			}
		}()
	}
	all.Wait()
}

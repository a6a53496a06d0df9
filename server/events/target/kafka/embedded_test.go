//go:build integration || brokers

package kafka_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"cairn/server/events/target"
	"cairn/server/events/target/kafka"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit/targettest"
)

// renamed is a listener that reports the proxy's address, which the broker then sends to clients.
type renamed struct {
	net.Listener
	addr net.Addr
}

func (l renamed) Addr() net.Addr { return l.addr }

func start(t *testing.T, opts ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(1), kfake.SeedTopics(3, topic)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// held returns the records of all partitions, one partition after the other.
func held(t *testing.T, c *kfake.Cluster) []*kgo.Record {
	t.Helper()
	want := map[int32]kgo.Offset{}
	left := 0
	for _, p := range c.PartitionInfos(topic) {
		want[p.Partition] = kgo.NewOffset().AtStart()
		left += int(p.HighWatermark)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: want}),
		kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var all []*kgo.Record
	for left > len(all) {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%d of %d records: %v", len(all), left, fetches.Errors())
		}
		all = append(all, fetches.Records()...)
	}
	slices.SortStableFunc(all, func(a, b *kgo.Record) int {
		if a.Partition != b.Partition {
			return int(a.Partition - b.Partition)
		}
		return int(a.Offset - b.Offset)
	})
	return all
}

func header(r *kgo.Record, key string) string {
	for _, h := range r.Headers {
		if h.Key == key {
			return string(h.Value)
		}
	}
	return ""
}

func TestConformance(t *testing.T) {
	targettest.Run(t, harness(20<<10)) // above the client's limit
}

func TestRefusedByTopic(t *testing.T) {
	targettest.Refused(t, harness(9<<10)) // above the topic's limit
}

func harness(refused int) targettest.Harness {
	body := make([]byte, refused)
	rand.NewChaCha8([32]byte{}).Read(body) // so that compression cannot reduce its size
	return targettest.Harness{
		Stacks: []string{"kgo.(*Client)", "kgo.(*broker", "kgo.(*sink)"},
		Start: func(t *testing.T) *targettest.Broker {
			proxy := targettest.NewProxy(t)
			c := start(t, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "8192"}),
				kfake.ListenFn(func(network, address string) (net.Listener, error) {
					ln, err := net.Listen(network, address)
					if err != nil {
						return nil, err
					}
					proxy.To(ln.Addr().String())
					return renamed{ln, proxy.NetAddr()}, nil
				}))
			return &targettest.Broker{
				Proxy: proxy,
				Open: func(t *testing.T, timeout time.Duration) target.Target {
					return open(t, kafka.Config{Brokers: []string{proxy.Addr()}, Topic: topic, MaxMessageBytes: 16 << 10, Timeout: timeout})
				},
				Taken: func(t *testing.T) (ids []string) {
					for _, r := range held(t, c) {
						ids = append(ids, header(r, "cairn-id"))
					}
					return ids
				},
				Unwell: func(t *testing.T) {
					if err := c.DeleteTopic(topic); err != nil {
						t.Fatal(err)
					}
				},
				Refused: body,
			}
		},
	}
}

func TestRecord(t *testing.T) {
	c := start(t)
	tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic})
	if n, err := tgt.Send(t.Context(), some(1)); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	all := held(t, c)
	if len(all) != 1 {
		t.Fatalf("%d records", len(all))
	}
	r := all[0]
	if string(r.Key) != "b/k0" || string(r.Value) != `{"Records":[]}` || header(r, "cairn-id") != "0" ||
		header(r, "cairn-event") != "ObjectTagging:Put" ||
		!r.Timestamp.Equal(time.UnixMilli(1_800_000_000_123)) {
		t.Errorf("%+v", r)
	}
}

// TestLibraryRepeats loses the response to a produce request, and then a leader. The library repeats the request, and
// each record exists once.
func TestLibraryRepeats(t *testing.T) {
	c := start(t)
	tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic})
	// The request takes effect, but the response leaves that open.
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicasAfterAppend})
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotLeaderForPartition})
	if n, err := tgt.Send(t.Context(), some(20)); n != 20 || err != nil {
		t.Fatal(n, err)
	}
	if all := held(t, c); len(all) != 20 {
		t.Errorf("%d records, 20 were sent", len(all))
	}
}

// TestGoodWithTooLarge: a batch of records is rejected as too large, although no single record is.
func TestGoodWithTooLarge(t *testing.T) {
	c := start(t, kfake.SeedTopics(1, topic))
	tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic})
	batch := some(12)
	fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.MessageTooLarge}) // once, whatever the batch contains
	if n, err := tgt.Send(t.Context(), batch); n != 12 || err != nil {
		t.Fatal(n, err)
	}
	if fault.Hits() != 1 {
		t.Error("nothing was refused")
	}
	seen := map[string]bool{}
	for _, r := range held(t, c) {
		seen[header(r, "cairn-id")] = true
	}
	if len(seen) != 12 {
		t.Errorf("%d are there", len(seen))
	}
}

// TestCodes tries all error codes for a batch: those that refer to the record mean Rejected, ambiguous ones mean
// Doubtful, and all others are temporary.
func TestCodes(t *testing.T) {
	c := start(t, kfake.SeedTopics(1, topic))
	for want, codes := range map[string][]*kerr.Error{
		"rejected": {kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp},
		"doubtful": {kerr.PolicyViolation, kerr.CorruptMessage, kerr.UnknownServerError, kerr.InvalidRequest},
		"passes": {
			kerr.InvalidTopicException, kerr.InvalidRequiredAcks, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed,
			kerr.UnsupportedForMessageFormat,
			kerr.UnsupportedCompressionType, kerr.TransactionalIDAuthorizationFailed,
		},
	} {
		for _, code := range codes {
			tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic})
			fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: code, Count: -1})
			n, err := tgt.Send(t.Context(), some(1))
			fault.Remove()
			got := "passes"
			switch {
			case errors.As(err, new(*target.Rejected)):
				got = "rejected"
			case errors.As(err, new(*target.AmbiguousError)):
				got = "doubtful"
			}
			if n != 0 || !errors.Is(err, code) || got != want {
				t.Errorf("%s: %d, %v: %s, want %s", code.Message, n, err, got, want)
			}
			if n, err := tgt.Send(t.Context(), some(1)); n != 1 || err != nil {
				t.Errorf("%s: afterwards: %d, %v", code.Message, n, err)
			}
		}
	}
}

// TestOldEvent uses a topic that rejects old timestamps. An event that was queued for a long time is sent with the
// current time.
func TestOldEvent(t *testing.T) {
	c := start(t, kfake.SeedTopics(1, topic))
	tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic})
	old := time.Now().Add(-time.Hour)
	fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.InvalidTimestamp, Count: -1, When: func(r kmsg.Request) bool {
		var batch kmsg.RecordBatch
		return batch.ReadFrom(r.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records) == nil && batch.FirstTimestamp < old.UnixMilli()
	}})
	batch := some(3)
	for i := range batch {
		batch[i].Time = old.Add(time.Duration(i-1) * time.Minute) // the first one is too old and is in the same batch as the others
	}
	if n, err := tgt.Send(t.Context(), batch); n != 3 || err != nil || fault.Hits() == 0 {
		t.Fatalf("%d, %v, refused %d times", n, err, fault.Hits())
	}
	seen := map[string]bool{}
	for _, r := range held(t, c) {
		seen[header(r, "cairn-id")] = true
	}
	if len(seen) != 3 {
		t.Errorf("%d are there", len(seen))
	}
}

// TestRightsComeLate: at first, the producer gets no ID. The library alone would keep this error forever.
func TestRightsComeLate(t *testing.T) {
	c := start(t)
	tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic})
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.ClusterAuthorizationFailed, TopLevel: true})
	if n, err := tgt.Send(t.Context(), some(2)); n != 0 || !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		t.Fatal(n, err)
	}
	if n, err := tgt.Send(t.Context(), some(2)); n != 2 || err != nil {
		t.Fatal(n, err)
	}
}

func TestNoTopic(t *testing.T) {
	c := start(t, kfake.AllowAutoTopicCreation())
	tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: "elsewhere"})
	if err := tgt.Check(t.Context()); err == nil || !strings.Contains(err.Error(), `"elsewhere"`) {
		t.Error(err)
	}
	if n, err := tgt.Send(t.Context(), some(1)); n != 0 || err == nil || !strings.Contains(err.Error(), `"elsewhere"`) {
		t.Error(n, err)
	}
	if c.TopicInfo("elsewhere") != nil {
		t.Error("the topic was made")
	}
}

func TestCredentials(t *testing.T) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		t.Run(mechanism, func(t *testing.T) {
			c := start(t, kfake.EnableSASL(), kfake.Superuser(mechanism, "u", "p"))
			for password, ok := range map[string]bool{"p": true, "q": false} {
				tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic, SASL: mechanism, User: "u", Password: password,
					Timeout: 5 * time.Second})
				if err := tgt.Check(t.Context()); (err == nil) != ok {
					t.Errorf("password %s: %v", password, err)
				}
				if !ok {
					continue
				}
				if n, err := tgt.Send(t.Context(), some(1)); n != 1 || err != nil {
					t.Errorf("password %s: %d, %v", password, n, err)
				}
			}
		})
	}
}

func TestTLS(t *testing.T) {
	ca := targettest.NewCA(t)
	c := start(t, kfake.TLS(ca.Server()))
	cert, key := ca.Pair()
	for _, conf := range []struct {
		tls *dialtls.Config
		ok  bool
	}{
		{&dialtls.Config{CAPEM: ca.PEM(), CertPEM: cert, KeyPEM: key}, true},
		{&dialtls.Config{CAPEM: ca.PEM()}, false},
		{&dialtls.Config{CertPEM: cert, KeyPEM: key}, false},
		{nil, false},
	} {
		tgt := closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic, TLS: conf.tls, Timeout: 500 * time.Millisecond})
		if conf.ok {
			tgt = closing(t, kafka.Config{Brokers: c.ListenAddrs(), Topic: topic, TLS: conf.tls})
		}
		if err := tgt.Check(t.Context()); (err == nil) != conf.ok {
			t.Errorf("%v, want success %v", err, conf.ok)
		}
	}
}

//go:build integration || brokers

package mqtt

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	broker5 "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/listeners"
	"github.com/mochi-mqtt/server/v2/packets"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit/ports"
)

var errCut = errors.New("cut")

// hook controls the tests' broker: it accepts one user, stores published messages and responds as configured.
type hook struct {
	broker5.HookBase
	mu       sync.Mutex
	got      []packets.Packet
	answer   func(n int) error // for message n, counted from 0 over all connections
	n        int
	password string
	cut      func(*broker5.Client) // if answer is errCut
	limit    uint32                // sent as the maximum packet size; 0: not sent
}

func (h *hook) ID() string { return "test" }
func (h *hook) Provides(b byte) bool {
	return bytes.IndexByte([]byte{broker5.OnConnectAuthenticate, broker5.OnACLCheck, broker5.OnPublish, broker5.OnPacketEncode}, b) >= 0
}
func (h *hook) OnConnectAuthenticate(_ *broker5.Client, pk packets.Packet) bool {
	return string(pk.Connect.Username) == "events" && string(pk.Connect.Password) == h.password
}
func (h *hook) OnACLCheck(_ *broker5.Client, topic string, _ bool) bool { return topic != "forbidden" }
func (h *hook) OnPacketEncode(_ *broker5.Client, pk packets.Packet) packets.Packet {
	if pk.FixedHeader.Type == packets.Connack {
		pk.Properties.MaximumPacketSize = h.limit
	}
	return pk
}
func (h *hook) OnPublish(cl *broker5.Client, pk packets.Packet) (packets.Packet, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.n++
	if h.answer != nil {
		if err := h.answer(h.n - 1); errors.Is(err, errCut) {
			h.cut(cl)
			return pk, packets.ErrRejectPacket
		} else if err != nil {
			return pk, err
		}
	}
	h.got = append(h.got, pk)
	return pk, nil
}

func (h *hook) keys() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []string
	for _, pk := range h.got {
		all = append(all, string(pk.Payload))
	}
	return strings.Join(all, " ")
}

// serve runs a broker on the address, or on a free one. end stops it.
func serve(t *testing.T, address string, h *hook, config *tls.Config, options *broker5.Options) (at string, end func()) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	at = l.Addr().String()
	if config != nil {
		l = tls.NewListener(l, config)
	}
	options.Logger = slog.New(slog.DiscardHandler)
	s := broker5.New(options)
	if err := s.AddHook(h, nil); err != nil {
		t.Fatal(err)
	}
	if err := s.AddListener(listeners.NewNet("test", l)); err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(); err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	end = func() {
		once.Do(func() {
			// The server's own function for this takes a read lock twice, and blocks forever if a client disconnects in between.
			s.Listeners.Close("test", func(string) {
				for _, c := range s.Clients.GetAll() {
					if !c.Net.Inline {
						_ = s.DisconnectClient(c, packets.ErrServerShuttingDown)
					}
				}
			})
			s.Close()
		})
	}
	t.Cleanup(end)
	return at, end
}

func TestSend(t *testing.T) {
	h := &hook{password: "secret"}
	at, _ := serve(t, "127.0.0.1:0", h, nil, new(broker5.Options))
	target := openTarget(t, Config{Address: at})
	if err := target.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if h.n != 0 {
		t.Fatal("the check published")
	}
	if n, err := target.Send(t.Context(), messages(3)); n != 3 || err != nil {
		t.Fatal(n, err)
	}
	if got := h.keys(); got != `{"n":0} {"n":1} {"n":2}` {
		t.Fatal(got)
	}
	pk := h.got[1]
	var user []string
	for _, u := range pk.Properties.User {
		user = append(user, u.Key+"="+u.Val)
	}
	if got, want := strings.Join(user, " "), "id=id1 bucket=b event=ObjectCreated:Put time=1970-01-01T00:00:01Z"; got != want {
		t.Errorf("properties %s, want %s", got, want)
	}
	if pk.FixedHeader.Qos != 1 || pk.TopicName != "cairn/events" || pk.Properties.ContentType != "application/json" || pk.FixedHeader.Retain {
		t.Errorf("%+v", pk)
	}
	if n, err := target.Send(t.Context(), nil); n != 0 || err != nil {
		t.Error(n, err)
	}
}

func TestAnswers(t *testing.T) {
	for _, c := range []struct {
		name  string
		code  packets.Code
		need  bool
		acked int
		want  any // required type of the error
	}{
		{"no client subscribes", packets.CodeNoMatchingSubscribers, false, 3, nil},
		{"nobody subscribes, but somebody must", packets.CodeNoMatchingSubscribers, true, 1, new(error)},
		{"malformed payload", packets.ErrPayloadFormatInvalid, false, 1, new(*target.Rejected)},
		{"too large", packets.ErrPacketTooLarge, false, 1, new(*target.Rejected)},
		{"the broker's own reason", packets.ErrImplementationSpecificError, false, 1, new(*target.AmbiguousError)},
		{"no reason", packets.ErrUnspecifiedError, false, 1, new(*target.AmbiguousError)},
		{"quota", packets.ErrQuotaExceeded, false, 1, new(error)},
		{"not authorized", packets.ErrNotAuthorized, false, 1, new(error)},
		{"topic", packets.ErrTopicNameInvalid, false, 1, new(error)},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := &hook{password: "secret", answer: func(n int) error {
				if n == 1 {
					return c.code
				}
				return nil
			}}
			at, _ := serve(t, "127.0.0.1:0", h, nil, new(broker5.Options))
			to := openTarget(t, Config{Address: at, NeedSubscribers: c.need})
			n, err := to.Send(t.Context(), messages(3))
			_, plain := c.want.(*error)
			if n != c.acked || (err == nil) != (n == 3) || (err != nil && !errors.As(err, c.want)) ||
				(plain && (errors.As(err, new(*target.Rejected)) || errors.As(err, new(*target.AmbiguousError)))) {
				t.Fatal(n, err)
			}
			if n < 3 { // for this message and all later ones
				if n, err := to.Send(t.Context(), messages(3)[n:]); n != 2 || err != nil {
					t.Fatal(n, err)
				}
				if got := h.keys(); got != `{"n":0} {"n":1} {"n":2}` {
					t.Error(got)
				}
			}
		})
	}
}

func TestTooLarge(t *testing.T) {
	h := &hook{password: "secret", limit: 1000}
	at, _ := serve(t, "127.0.0.1:0", h, nil, new(broker5.Options))
	to := openTarget(t, Config{Address: at})
	batch := messages(3)
	batch[1].Body = bytes.Repeat([]byte("1"), 1000)
	n, err := to.Send(t.Context(), batch)
	var rejected *target.Rejected
	if n != 1 || !errors.As(err, &rejected) {
		t.Fatal(n, err)
	}
	if n, err := to.Send(t.Context(), batch[2:]); n != 1 || err != nil {
		t.Fatal(n, err)
	}
}

// TestCutShort uses a broker that closes the connection after a message, with and without a reason.
func TestCutShort(t *testing.T) {
	for _, c := range []struct {
		reason   packets.Code
		rejected bool
	}{{packets.ErrPacketTooLarge, true}, {packets.ErrQuotaExceeded, false}, {packets.Code{}, false}} {
		h := &hook{password: "secret"}
		h.answer = func(n int) error {
			if n == 1 {
				return errCut
			}
			return nil
		}
		at, _ := serve(t, "127.0.0.1:0", h, nil, new(broker5.Options))
		h.cut = func(cl *broker5.Client) {
			if c.reason.Code != 0 {
				_ = cl.WritePacket(packets.Packet{FixedHeader: packets.FixedHeader{Type: packets.Disconnect}, ReasonCode: c.reason.Code,
					ProtocolVersion: 5})
			}
			cl.Stop(errCut)
		}
		to := openTarget(t, Config{Address: at, Timeout: time.Minute})
		n, err := to.Send(t.Context(), messages(3))
		var rejected *target.Rejected
		if n != 1 || err == nil || errors.As(err, &rejected) != c.rejected {
			t.Errorf("%+v: %d, %v", c, n, err)
		}
		if n, err := to.Send(t.Context(), messages(3)[1:]); n != 2 || err != nil {
			t.Errorf("%+v: again: %d, %v", c, n, err)
		}
	}
}

func TestNoQualityOfService(t *testing.T) {
	capabilities := broker5.NewDefaultServerCapabilities()
	capabilities.MaximumQos = 0
	at, _ := serve(t, "127.0.0.1:0", &hook{password: "secret"}, nil, &broker5.Options{Capabilities: capabilities})
	to := openTarget(t, Config{Address: at})
	if err := to.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "quality of service") {
		t.Error(err)
	}
	if n, err := to.Send(t.Context(), messages(1)); n != 0 || err == nil {
		t.Error(n, err)
	}
}

func TestAway(t *testing.T) {
	h := &hook{password: "secret"}
	at, end := serve(t, ports.Reserve(t), h, nil, new(broker5.Options)) // the address at which it returns
	to := openTarget(t, Config{Address: at})
	if n, err := to.Send(t.Context(), messages(1)); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	end()
	if n, err := to.Send(t.Context(), messages(1)); n != 0 || err == nil {
		t.Fatal(n, err)
	}
	if err := to.Check(t.Context()); err == nil {
		t.Fatal("a broker that is away passes the check")
	}
	again := &hook{password: "secret"}
	serve(t, at, again, nil, new(broker5.Options))
	if n, err := to.Send(t.Context(), messages(2)); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	if got := again.keys(); got != `{"n":0} {"n":1}` {
		t.Error("what was not acknowledged came by itself: ", got)
	}
}

func TestWrongPassword(t *testing.T) {
	at, _ := serve(t, "127.0.0.1:0", &hook{password: "another"}, nil, new(broker5.Options))
	to := openTarget(t, Config{Address: at})
	if err := to.Check(t.Context()); err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), "0x86") {
		t.Error(err)
	}
}

// TestSilence uses a broker that accepts the connection, or the message, but never responds.
func TestSilence(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	held := make(chan struct{})
	h := &hook{password: "secret", answer: func(int) error { <-held; return nil }}
	at, _ := serve(t, "127.0.0.1:0", h, nil, new(broker5.Options))
	defer close(held)
	for _, address := range []string{l.Addr().String(), at} {
		to := openTarget(t, Config{Address: address, Timeout: 50 * time.Millisecond})
		if n, err := to.Send(t.Context(), messages(1)); n != 0 || err == nil {
			t.Error(address, n, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if n, err := to.Send(ctx, messages(1)); n != 0 || !errors.Is(err, context.Canceled) {
			t.Error(address, n, err)
		}
	}
}

func TestConcurrent(t *testing.T) {
	h := &hook{password: "secret"}
	at, _ := serve(t, "127.0.0.1:0", h, nil, new(broker5.Options))
	to := openTarget(t, Config{Address: at})
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if n, err := to.Send(t.Context(), messages(5)); n != 5 || err != nil {
				t.Error(n, err)
			}
			if err := to.Check(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if h.n != 20 {
		t.Error(h.n)
	}
}

func TestTLS(t *testing.T) {
	certificate, roots := authority(t)
	h := &hook{password: "secret"}
	at, _ := serve(t, "127.0.0.1:0", h, &tls.Config{Certificates: []tls.Certificate{certificate}}, new(broker5.Options))
	if n, err := openTarget(t, Config{Address: at, TLS: &dialtls.Config{CAPEM: roots}}).Send(t.Context(), messages(2)); n != 2 || err != nil {
		t.Error(n, err)
	}
	if n, err := openTarget(t, Config{Address: at, TLS: &dialtls.Config{}}).Send(t.Context(), messages(1)); n != 0 || err == nil {
		t.Error("a certificate of nobody is trusted", n, err)
	}
}

// authority creates a certificate for 127.0.0.1 and returns it with its authority.
func authority(t *testing.T) (tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key},
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

//go:build integration || brokers

package nats_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"cairn/server/events/target"
	"cairn/server/events/target/nats"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit"
	"cairn/test/testkit/brokers"
	"cairn/test/testkit/targettest"
	"cairn/test/testkit/tier"
)

const subject = "cairn.events"

// start runs a server with JetStream and these lines in its configuration file, and returns its address.
func start(t *testing.T, settings ...string) string {
	t.Helper()
	return brokers.StartNATSServer(t, append([]string{"max_payload: 64KB"}, settings...)...)
}

func stream(t *testing.T, address string, change func(*jetstream.StreamConfig), opts ...natsgo.Option) jetstream.Stream {
	t.Helper()
	nc, err := natsgo.Connect(address, append(opts, natsgo.Timeout(time.Minute))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	conf := jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{subject}, MaxMsgSize: 16 << 10}
	if change != nil {
		change(&conf)
	}
	s, err := js.CreateStream(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// held returns the messages of the stream.
func held(t *testing.T, s jetstream.Stream) []*jetstream.RawStreamMsg {
	t.Helper()
	info, err := s.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var all []*jetstream.RawStreamMsg
	for seq := info.State.FirstSeq; info.State.Msgs > 0 && seq <= info.State.LastSeq; seq++ {
		m, err := s.GetMsg(t.Context(), seq)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

func TestConformance(t *testing.T) {
	targettest.Run(t, harness(20<<10)) // above the stream's limit
}

func TestUserWhoMayOnlyPublishIsDeniedOnlyTheCheck(t *testing.T) {
	tier.CI(t)
	address := start(t, fmt.Sprintf(`authorization: {users: [
		{user: admin, password: p}
		{user: publisher, password: p, permissions: {publish: {allow: [%q]}}}
	]}`, subject))
	stream(t, address, nil, natsgo.UserInfo("admin", "p"))
	servers := []string{address}
	to := open(t, nats.Config{Servers: servers, Subject: subject, User: "publisher", Password: "p", Timeout: time.Second})
	if n, err := to.Send(t.Context(), []target.Message{{ID: "1", Body: []byte("{}")}}); n != 1 {
		t.Errorf("got %v, want the message accepted", err)
	}
	if err := to.Check(t.Context()); !errors.Is(err, target.ErrCheckDenied) {
		t.Errorf("got %v, want ErrCheckDenied", err)
	}
}

func TestRefusedByServer(t *testing.T) {
	targettest.Refused(t, harness(80<<10)) // above the server's limit
}

func harness(refused int) targettest.Harness {
	return targettest.Harness{
		Stacks: []string{"nats%2ego.(*Conn)", "nats.go/jetstream.(*jetStream)"},
		Start: func(t *testing.T) *targettest.Broker {
			proxy := targettest.NewProxy(t)
			address := start(t)
			s := stream(t, address, nil)
			proxy.To(address)
			return &targettest.Broker{
				Proxy: proxy,
				Open: func(t *testing.T, timeout time.Duration) target.Target {
					return open(t, nats.Config{Servers: []string{proxy.Addr()}, Subject: subject, Window: 16, Timeout: timeout})
				},
				Taken: func(t *testing.T) (ids []string) {
					for _, m := range held(t, s) {
						ids = append(ids, m.Header.Get(jetstream.MsgIDHeader))
					}
					return ids
				},
				Unwell: func(t *testing.T) {
					if err := s.Purge(t.Context()); err != nil {
						t.Fatal(err)
					}
					drop(t, address)
				},
				Refused: make([]byte, refused),
			}
		},
	}
}

func drop(t *testing.T, address string) {
	t.Helper()
	nc, err := natsgo.Connect(address, natsgo.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	if err := js.DeleteStream(t.Context(), "EVENTS"); err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, c nats.Config) target.Target {
	t.Helper()
	tgt, err := nats.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return tgt
}

func closing(t *testing.T, c nats.Config) target.Target {
	t.Helper()
	tgt := open(t, c)
	t.Cleanup(func() { tgt.Close() })
	return tgt
}

// tempFile returns the path of a new file with this content.
func tempFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func one(id string) []target.Message {
	return []target.Message{{ID: id, Bucket: "b", Key: "k", Event: "ObjectRemoved:Delete", Body: []byte(`{"Records":[]}`)}}
}

func TestMessage(t *testing.T) {
	address := start(t)
	s := stream(t, address, nil)
	tgt := closing(t, nats.Config{Servers: []string{"nats://" + address}, Subject: subject, Stream: "EVENTS"})
	for range 3 { // duplicates are dropped and acknowledged
		if n, err := tgt.Send(t.Context(), one("id-1")); n != 1 || err != nil {
			t.Fatal(n, err)
		}
	}
	all := held(t, s)
	if len(all) != 1 {
		t.Fatalf("%d messages", len(all))
	}
	m := all[0]
	if string(m.Data) != `{"Records":[]}` || m.Subject != subject || m.Header.Get("Nats-Msg-Id") != "id-1" ||
		m.Header.Get("Cairn-Event") != "ObjectRemoved:Delete" || m.Header.Get("Content-Type") != "application/json" {
		t.Errorf("%+v", m)
	}
	other := closing(t, nats.Config{Servers: []string{address}, Subject: subject, Stream: "OTHER"})
	if n, err := other.Send(t.Context(), one("id-2")); n != 0 || err == nil {
		t.Error(n, err)
	}
	if err := other.Check(t.Context()); err == nil {
		t.Error("the check passes with another stream")
	}
}

// TestFullStream fills a stream that rejects data beyond its maximum size. The error does not concern the message, and
// the rest is accepted later.
func TestFullStream(t *testing.T) {
	address := start(t)
	s := stream(t, address, func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = 3, jetstream.DiscardNew })
	tgt := closing(t, nats.Config{Servers: []string{address}, Subject: subject})
	var batch []target.Message
	for i := range 5 {
		batch = append(batch, target.Message{ID: strconv.Itoa(i), Key: strconv.Itoa(i)})
	}
	n, err := tgt.Send(t.Context(), batch)
	if _, rejected := err.(*target.Rejected); n != 3 || err == nil || rejected {
		t.Fatal(n, err)
	}
	if err := s.Purge(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n, err := tgt.Send(t.Context(), batch[3:]); n != 2 || err != nil {
		t.Fatal(n, err)
	}
}

func TestNoJetStream(t *testing.T) {
	address := start(t, "jetstream: false")
	tgt := closing(t, nats.Config{Servers: []string{address}, Subject: subject})
	if err := tgt.Check(t.Context()); err == nil {
		t.Error("the check passes")
	}
	if n, err := tgt.Send(t.Context(), one("1")); n != 0 || err == nil {
		t.Error(n, err)
	}
}

// TestAnotherServer: the target is connected to a server that has lost JetStream, while another server of the list has
// the stream.
func TestAnotherServer(t *testing.T) {
	first, second := start(t), start(t)
	stream(t, first, nil)
	s := stream(t, second, nil)
	proxy := targettest.NewProxy(t) // a name that leads to a working server
	proxy.To(first)
	tgt := closing(t, nats.Config{Servers: []string{proxy.Addr()}, Subject: subject})
	if n, err := tgt.Send(t.Context(), one("1")); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	drop(t, first)
	proxy.To(second)
	if n, err := tgt.Send(t.Context(), one("2")); n != 0 || err == nil {
		t.Fatal(n, err)
	}
	if n, err := tgt.Send(t.Context(), one("2")); n != 1 || err != nil {
		t.Fatalf("the connection is kept: %d, %v", n, err)
	}
	if all := held(t, s); len(all) != 1 {
		t.Errorf("%d messages", len(all))
	}
}

// TestCredentialsFile reads files as saved by editors.
func TestCredentialsFile(t *testing.T) {
	address := start(t) // the server accepts everyone, so only the reading is tested
	stream(t, address, nil)
	pair, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	seed, err := pair.Seed()
	if err != nil {
		t.Fatal(err)
	}
	good := "-----BEGIN NATS USER JWT-----\r\neyJ0.eyJq.c2ln\r\n------END NATS USER JWT------\r\n\r\n" +
		"-----BEGIN USER NKEY SEED-----\r\n" + string(seed) + "\r\n------END USER NKEY SEED------\r\n"
	path := filepath.Join(t.TempDir(), "creds")
	for text, want := range map[string]string{good: "", "\xef\xbb\xbf" + good: "", "": "empty", "\xfc": "not UTF-8"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		tgt := closing(t, nats.Config{Servers: []string{address}, Subject: subject, CredsFile: path})
		n, err := tgt.Send(t.Context(), one("1"))
		if (n == 1) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %d, %v", text, n, err)
		}
	}
}

// login describes one way to authenticate.
type login struct {
	server       string // lines for the server's configuration file
	admin        natsgo.Option
	right, wrong nats.Config
}

// nkey is a key pair with its encoded forms.
type nkey struct {
	pair         nkeys.KeyPair
	public, seed string
	id           string // equals public for Ed25519, and is its hash otherwise
}

func newNKey(t *testing.T, role nkeys.PrefixByte, algorithm nkeys.Alg) nkey {
	t.Helper()
	pair, err := nkeys.CreatePair(role, algorithm)
	testkit.Must(t, err)
	public, err := pair.PublicKey()
	testkit.Must(t, err)
	seed, err := pair.Seed()
	testkit.Must(t, err)
	id, err := pair.ID()
	testkit.Must(t, err)
	return nkey{pair: pair, public: public, seed: string(seed), id: id}
}

// nkeyLogin returns a login with a user's nkey of this algorithm. The administrator has an Ed25519 key.
func nkeyLogin(t *testing.T, algorithm nkeys.Alg) login {
	t.Helper()
	admin := newNKey(t, nkeys.PrefixByteUser, nkeys.AlgEd25519)
	user := newNKey(t, nkeys.PrefixByteUser, algorithm)
	stranger := newNKey(t, nkeys.PrefixByteUser, algorithm)
	return login{
		server: fmt.Sprintf("authorization: {users: [{nkey: %q}, {nkey: %q}]}", admin.public, user.public),
		admin:  natsgo.Nkey(admin.public, admin.pair.Sign),
		right:  nats.Config{NKeySeed: user.seed},
		wrong:  nats.Config{NKeySeed: stranger.seed},
	}
}

// fileLogin returns a login with a credentials file whose nkey has this algorithm. The wrong file has the same JWT, but
// another seed.
func fileLogin(t *testing.T, algorithm nkeys.Alg) login {
	t.Helper()
	operator := newNKey(t, nkeys.PrefixByteOperator, algorithm)
	system := newNKey(t, nkeys.PrefixByteAccount, algorithm) // JetStream requires a system account
	account := newNKey(t, nkeys.PrefixByteAccount, algorithm)
	admin := newNKey(t, nkeys.PrefixByteUser, nkeys.AlgEd25519)
	user := newNKey(t, nkeys.PrefixByteUser, algorithm)
	stranger := newNKey(t, nkeys.PrefixByteUser, algorithm)
	issue := func(claims jwt.Claims, issuer nkey) string {
		token, err := claims.Encode(issuer.pair)
		testkit.Must(t, err)
		return token
	}
	accountClaims := jwt.NewAccountClaims(account.public)
	accountClaims.Limits.DiskStorage = jwt.NoLimit
	server := []string{
		fmt.Sprintf("operator: %q", issue(jwt.NewOperatorClaims(operator.public), operator)),
		fmt.Sprintf("system_account: %q", system.id),
		"resolver: MEMORY",
		"resolver_preload: {",
		fmt.Sprintf("%s: %q", system.id, issue(jwt.NewAccountClaims(system.public), operator)),
		fmt.Sprintf("%s: %q", account.id, issue(accountClaims, operator)),
		"}",
	}
	creds, err := jwt.FormatUserConfig(issue(jwt.NewUserClaims(user.public), account), []byte(user.seed))
	testkit.Must(t, err)
	return login{
		server: strings.Join(server, "\n"),
		admin:  natsgo.UserJWTAndSeed(issue(jwt.NewUserClaims(admin.public), account), admin.seed),
		right:  nats.Config{CredsFile: tempFile(t, string(creds))},
		wrong:  nats.Config{CredsFile: tempFile(t, strings.Replace(string(creds), user.seed, stranger.seed, 1))},
	}
}

func TestCredentials(t *testing.T) {
	for name, c := range map[string]login{
		"user": {
			server: "authorization: {user: u, password: p}",
			admin:  natsgo.UserInfo("u", "p"),
			right:  nats.Config{User: "u", Password: "p"},
			wrong:  nats.Config{User: "u", Password: "q"},
		},
		"token": {
			server: "authorization: {token: tok}",
			admin:  natsgo.Token("tok"),
			right:  nats.Config{Token: "tok"},
			wrong:  nats.Config{Token: "kot"},
		},
		"nkey":              nkeyLogin(t, nkeys.AlgEd25519),
		"post-quantum nkey": nkeyLogin(t, nkeys.AlgMLDSA44), // the default of the key generator nk
		"file":              fileLogin(t, nkeys.AlgEd25519),
		"post-quantum file": fileLogin(t, nkeys.AlgMLDSA44),
	} {
		t.Run(name, func(t *testing.T) {
			address := start(t, c.server)
			stream(t, address, nil, c.admin)
			for _, conf := range []*nats.Config{&c.right, &c.wrong} {
				conf.Servers, conf.Subject = []string{address}, subject
			}
			tgt := closing(t, c.right)
			if err := tgt.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
			if n, err := tgt.Send(t.Context(), one("1")); n != 1 || err != nil {
				t.Fatal(n, err)
			}
			tgt = closing(t, c.wrong)
			if err := tgt.Check(t.Context()); err == nil {
				t.Error("let in")
			}
			if n, err := tgt.Send(t.Context(), one("2")); n != 0 || err == nil {
				t.Error(n, err)
			}
		})
	}
}

func TestTLS(t *testing.T) {
	ca := targettest.NewCA(t)
	cert, key := ca.Pair()
	certFile, keyFile, caFile := tempFile(t, cert), tempFile(t, key), tempFile(t, ca.PEM())
	address := start(t, fmt.Sprintf("tls: {cert_file: %q, key_file: %q, ca_file: %q, verify: true}", certFile, keyFile, caFile))
	stream(t, address, nil, natsgo.Secure(ca.Client()))
	for _, c := range []struct {
		tls dialtls.Config
		ok  bool
	}{
		{dialtls.Config{CAPEM: ca.PEM(), CertPEM: cert, KeyPEM: key}, true},
		{dialtls.Config{CAPEM: ca.PEM()}, false},
		{dialtls.Config{CertPEM: cert, KeyPEM: key}, false},
		{dialtls.Config{Insecure: true, CertPEM: cert, KeyPEM: key}, true},
	} {
		tgt := closing(t, nats.Config{Servers: []string{address}, Subject: subject, TLS: &c.tls})
		if err := tgt.Check(t.Context()); (err == nil) != c.ok {
			t.Errorf("%v, want success %v", err, c.ok)
		}
	}
}

// TestNoneOvertakes uses a stream with space for the second event of a key, but not for the first. The second must
// wait.
func TestNoneOvertakes(t *testing.T) {
	address := start(t)
	s := stream(t, address, func(c *jetstream.StreamConfig) { c.MaxBytes, c.Discard = 4<<10, jetstream.DiscardNew })
	tgt := closing(t, nats.Config{Servers: []string{address}, Subject: subject})
	batch := []target.Message{
		{ID: "1", Key: "other", Body: []byte("{}")},
		{ID: "2", Key: "k", Body: make([]byte, 8<<10)},
		{ID: "3", Key: "k", Body: []byte("{}")},
	}
	if n, err := tgt.Send(t.Context(), batch); n != 1 || err == nil {
		t.Fatal(n, err)
	}
	if all := held(t, s); len(all) != 1 || all[0].Header.Get("Nats-Msg-Id") != "1" {
		t.Errorf("%d messages are there", len(all))
	}
}

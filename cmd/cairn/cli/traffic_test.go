package cli

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/net/pki"
	"cairn/server"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// recordedNetwork records everything that its servers receive and send, at all their addresses.
type recordedNetwork struct {
	t         *testing.T
	cert, key string   // files; "": no TLS
	streams   sync.Map // the keys are *testkit.LogBuffer, one for each direction of a connection
	addresses sync.Map
}

type recordedListener struct {
	net.Listener
	network *recordedNetwork
}

type recordedConn struct {
	net.Conn
	in, out testkit.LogBuffer
}

func (l recordedListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &recordedConn{Conn: raw}
	l.network.streams.Store(&c.in, true)
	l.network.streams.Store(&c.out, true)
	return c, nil
}

func (c *recordedConn) Read(p []byte) (int, error)  { return io.TeeReader(c.Conn, &c.in).Read(p) }
func (c *recordedConn) Write(p []byte) (int, error) { return io.MultiWriter(&c.out, c.Conn).Write(p) }

func (n *recordedNetwork) listen(_ context.Context, address string) (net.Listener, error) {
	n.addresses.Store(address, true)
	l, err := net.Listen("tcp", address)
	return recordedListener{l, n}, err
}

// dial reaches only the servers of the test.
func (n *recordedNetwork) dial(ctx context.Context, address string) (net.Conn, error) {
	if _, own := n.addresses.Load(address); !own {
		return nil, syscall.ECONNREFUSED
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// carried reports whether a text was sent as it is, in hex, or at any position of something in base64.
func (n *recordedNetwork) carried(text string) bool {
	forms := []string{text, hex.EncodeToString([]byte(text))}
	for skip := range 3 {
		rest := []byte(text[skip:])
		rest = rest[:len(rest)/3*3]
		forms = append(forms, base64.StdEncoding.EncodeToString(rest), base64.URLEncoding.EncodeToString(rest))
	}
	for stream := range n.streams.Range {
		all := stream.(*testkit.LogBuffer).String()
		if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(all, form) }) {
			return true
		}
	}
	return false
}

// configure returns the settings of a node, or of a single-node store for "".
func (n *recordedNetwork) configure(node, secret string) *config.Config {
	t, cfg := n.t, config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen = t.TempDir(), ports.Reserve(t), ports.Reserve(t), config.ConsoleOff
	cfg.TLSCert, cfg.TLSKey, cfg.AdminTLS = n.cert, n.key, n.cert != ""
	if cfg.Node = node; node != "" {
		cfg.ClusterListen = ports.Reserve(t)
	}
	testkit.Must(t, config.PutCredentials(cfg.DataDir, config.Credentials{AccessKey: "ROOTACCESSKEY", SecretKey: secret}))
	return &cfg
}

func (n *recordedNetwork) start(all ...*config.Config) {
	var servers []*servertest.Server
	for _, cfg := range all {
		env := server.Env{Logger: slog.New(slog.DiscardHandler), SaveAddresses: true, Listen: n.listen, ListenClients: n.listen, DialSite: n.dial}
		servers = append(servers, servertest.Start(n.t, *cfg, env))
	}
	for _, s := range servers {
		wait.NoError(n.t, 2*time.Minute, s.Ready)
	}
}

func (n *recordedNetwork) useTLS(names []string, ips []net.IP) {
	cert, file := selfSigned(n.t, names, ips)
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	testkit.Must(n.t, err)
	n.cert, n.key = file, secretFile(n.t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
}

func TestTrafficContainsNoSecrets(t *testing.T) {
	tier.Integration(t)
	t.Setenv("CAIRN_YES", "true")
	t.Run("without TLS", func(t *testing.T) { checkTraffic(t, &recordedNetwork{t: t}, "--no-tls") })
	t.Run("with TLS", func(t *testing.T) {
		n := &recordedNetwork{t: t}
		n.useTLS(nil, []net.IP{net.IPv4(127, 0, 0, 1)})
		checkTraffic(t, n, "--ca "+n.cert)
	})
}

func checkTraffic(t *testing.T, n *recordedNetwork, trust string) {
	const westSecret, eastSecret, otherSecret = "root-secret-of-the-west", "root-secret-of-the-east", "secret-of-another-service"
	a, b, c, east := n.configure("a", westSecret), n.configure("b", westSecret), n.configure("c", "replaced-by-the-join"), n.configure("", eastSecret)
	a.Peers = []string{a.AdminListen, b.AdminListen}
	b.Peers = a.Peers
	n.start(a, b, east)
	s := newSession(t)
	on := func(cfg *config.Config, line string) string {
		return s.want(ExitOK, line+" --data-dir "+cfg.DataDir, "")
	}
	c.JoinToken = strings.TrimSpace(on(a, "cluster token --timeout 1m"))
	token, err := pki.ParseToken(c.JoinToken)
	testkit.Must(t, err)
	n.start(c)

	var key admin.UserKey
	var login admin.UserPassword
	on(a, "bucket create photos --versioning")
	testkit.Must(t, json.Unmarshal([]byte(on(a, "user create ann --bucket photos --read-write --json")), &key))
	testkit.Must(t, json.Unmarshal([]byte(on(a, "user password ann --json")), &login))
	reach := func(cfg *config.Config, accessKey, secret string) string {
		return " --endpoint " + endpoint(cfg) + " --access-key " + accessKey + " --secret-key-file " + secretFile(t, secret) + " " + trust
	}
	on(a, "site add east"+reach(east, "ROOTACCESSKEY", eastSecret))
	on(east, "site add west"+reach(a, "ROOTACCESSKEY", westSecret))
	on(a, "replication mirror east --yes")
	useKey := strings.Fields("context add ann --admin " + config.AdminURL(east.AdminListen, east.AdminTLS) + reach(east, key.AccessKey, key.SecretKey))
	wait.Until(t, time.Minute, "ann's key at the other site", func() bool {
		code, _, _ := run(t, s.deps, useKey...)
		return code == ExitOK
	})
	runEveryAdminCommand(t, n, a, otherSecret)

	for name, secret := range map[string]string{
		"root's secret key": westSecret, "the other site's secret key": eastSecret, "a user's secret key": key.SecretKey, "a password": login.Password,
		"the secret of a join token": string(token.Secret[:]), "the start of any join token": c.JoinToken[:40], "the secret of a service": otherSecret,
	} {
		if n.carried(secret) {
			t.Errorf("the traffic contains %s, want no secrets", name)
		}
	}
	for _, public := range []string{"ROOTACCESSKEY", "POST /v1/cluster/token", "replica=apply"} {
		if got, want := n.carried(public), n.cert == ""; got != want {
			t.Errorf("the traffic contains %q: got %t, want %t", public, got, want)
		}
	}
}

// runEveryAdminCommand requires only that each one reaches the server, and is authenticated.
func runEveryAdminCommand(t *testing.T, n *recordedNetwork, cfg *config.Config, secret string) {
	arguments := commandArguments(t)
	arguments["backup metadata"] = []string{"--output", filepath.Join(t.TempDir(), "backup")}
	arguments["keys service add"] = []string{"x", "vault", "http://" + ports.Reserve(t), "--no-tls"}
	arguments["cluster split"] = []string{"999"}
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	testkit.Must(t, err)
	for _, leaf := range parser.Model.Leaves(false) {
		path := strings.TrimPrefix(leaf.Path(), "cairn ")
		if !hasFlag(leaf, "context") || path == "credentials" {
			continue
		}
		args := slices.Concat(strings.Fields(path), arguments[path], []string{"--data-dir", cfg.DataDir})
		for i, arg := range args {
			if arg == "--secret-key-file" || arg == "--password-file" {
				args[i+1] = secretFile(t, secret)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		var dialed atomic.Bool
		var out testkit.LogBuffer
		Run(ctx, args, Deps{Stdout: io.Discard, Stderr: &out, Now: time.Now, Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
			if !dialed.Swap(true) {
				time.AfterFunc(2*time.Second, cancel) // some commands never end
			}
			return n.dial(ctx, address)
		}})
		if cancel(); !dialed.Load() || strings.Contains(out.String(), "rejected the root credentials") || strings.Contains(out.String(), "certificate (") {
			t.Errorf("%s: want it to reach the server, got %s", path, &out)
		}
	}
}

func TestCommandsVerifyTheCertificateOfTheAdminAddress(t *testing.T) {
	n, s := &recordedNetwork{t: t}, newSession(t)
	n.useTLS([]string{"s3.example.invalid"}, nil)
	cfg := n.configure("", "root-secret")
	n.start(cfg)
	s.want(ExitOK, "workers --data-dir "+cfg.DataDir, "")
	s.want(ExitOK, "health --data-dir "+cfg.DataDir+" --admin "+cfg.AdminListen, "")

	remote := "workers --data-dir " + n.configure("", "root-secret").DataDir + " --admin "
	s.want(ExitFailed, remote+cfg.AdminListen, "expects TLS")
	s.want(ExitOK, remote+cfg.AdminListen+" --admin-tls --tls-cert "+n.cert, "")
	remote += "https://" + cfg.AdminListen
	s.want(ExitFailed, remote+" --admin-ca "+n.cert, "unknown certificate") // it is for another name

	n.useTLS(nil, []net.IP{net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, os.Rename(n.cert, cfg.TLSCert))
	testkit.Must(t, os.Rename(n.key, cfg.TLSKey))
	s.want(ExitOK, "workers --data-dir "+cfg.DataDir, "")
	s.want(ExitFailed, remote, "unknown certificate")
	s.want(ExitOK, remote+" --admin-ca "+cfg.TLSCert, "")
}

func TestAuthorityOfTheAdminAddressAlsoVerifiesS3(t *testing.T) {
	n, s := &recordedNetwork{t: t}, newSession(t)
	n.useTLS(nil, []net.IP{net.IPv4(127, 0, 0, 1)})
	cfg := n.configure("", "root-secret")
	n.start(cfg)
	remote := " --data-dir " + n.configure("", "root-secret").DataDir + " --admin https://" + cfg.AdminListen
	s.want(ExitOK, "bucket list"+remote+" --admin-ca "+cfg.TLSCert, "no buckets")
}

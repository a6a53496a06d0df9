// Command dex runs Dex, a provider of OpenID Connect, until its standard input ends. It has one user, whom it asks for
// no password.
//
// usage: dex HOST:PORT WEB [URL], where WEB is the folder web of Dex's module, and URL is where browsers come back to
// with a code. What it prints first is JSON: where it is, the thumbprint of its certificate, and a token for its user.
//
// It prints the same after each line of its standard input: "rotate" replaces its signing keys and the token, "stop"
// closes its port, and "start" opens it again. "move" moves the user from the group authors to editors, and "disable"
// disables the user.
package main

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	"github.com/dexidp/dex/server"
	"github.com/dexidp/dex/storage"
	"github.com/dexidp/dex/storage/memory"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"
)

// landing is where a browser would come back to with its token.
const landing = "http://app.invalid/"

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, "dex:", err)
		os.Exit(1)
	}
}

func run(address, web string, back []string) error {
	cert, err := certificate()
	if err != nil {
		return err
	}
	user := &person{}
	server.ConnectorsConfig["mockCallback"] = func() server.ConnectorConfig { return user }
	p := &provider{address: address, web: web, back: back, cert: cert}
	if err := errors.Join(p.start(), p.rotate()); err != nil {
		return err
	}
	sum := sha1.Sum(cert.Certificate[0])
	commands := map[string]func() error{"rotate": p.rotate, "stop": p.stop, "start": p.start, "move": user.move, "disable": user.disable}
	for lines := bufio.NewScanner(os.Stdin); ; {
		if err := json.NewEncoder(os.Stdout).Encode(map[string]string{"url": p.issuer(), "thumbprint": hex.EncodeToString(sum[:]), "token": p.token}); err != nil {
			return err
		}
		if !lines.Scan() {
			return lines.Err()
		}
		command := commands[lines.Text()]
		if command == nil {
			return fmt.Errorf("unknown command %q", lines.Text())
		}
		if err := command(); err != nil {
			return err
		}
	}
}

// provider is Dex at an address.
type provider struct {
	address, web string
	back         []string
	cert         tls.Certificate
	dex          atomic.Pointer[server.Server]
	http         *http.Server
	token        string
}

func (p *provider) issuer() string { return "https://" + p.address }

func (p *provider) start() error {
	l, err := tls.Listen("tcp", p.address, &tls.Config{Certificates: []tls.Certificate{p.cert}})
	if err != nil {
		return err
	}
	p.http = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.dex.Load().ServeHTTP(w, r) })}
	go p.http.Serve(l)
	return nil
}

func (p *provider) stop() error { return p.http.Close() }

// rotate starts Dex with an empty storage, in which it generates new keys, and signs in.
func (p *provider) rotate() error {
	logger := logrus.New()
	store := memory.New(logger)
	if err := errors.Join(
		store.CreateClient(storage.Client{ID: "cairn", Secret: "the secret", RedirectURIs: append(p.back, landing)}),
		store.CreateConnector(storage.Connector{ID: "mock", Type: "mockCallback", Name: "mock"}),
	); err != nil {
		return err
	}
	dex, err := server.NewServer(context.Background(), server.Config{Issuer: p.issuer(), Storage: store, SupportedResponseTypes: []string{"code", "id_token"}, SkipApprovalScreen: true,
		Web: server.WebConfig{Dir: p.web}, Logger: logger, PrometheusRegistry: prometheus.NewRegistry()})
	if err != nil {
		return err
	}
	p.dex.Store(dex)
	p.token, err = login(p.issuer())
	return err
}

// certificate is one that nobody vouches for.
func certificate() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	now := time.Now()
	about := x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	der, err := x509.CreateCertificate(rand.Reader, &about, &about, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// login goes the way of a browser and answers the token that it comes back with.
func login(issuer string) (token string, err error) {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, // it is this process
		CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if r.URL.Host != "app.invalid" {
				return nil
			}
			back, err := url.ParseQuery(r.URL.Fragment)
			if err != nil {
				return err
			}
			token = back.Get("id_token")
			return http.ErrUseLastResponse
		}}
	ask := url.Values{"client_id": {"cairn"}, "redirect_uri": {landing}, "response_type": {"id_token"}, "scope": {"openid email"}, "nonce": {"n"}}
	answer, err := client.Get(issuer + "/auth?" + ask.Encode())
	if err != nil {
		return "", err
	}
	answer.Body.Close()
	if token == "" {
		return "", fmt.Errorf("no token: %s", answer.Status)
	}
	return token, nil
}

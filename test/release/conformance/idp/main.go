// Command idp is an identity provider for the functions of the public conformance suite that want one: it knows one
// program and one user, whose tokens it writes into a file as the suite's configuration has them, and tells its key to
// who checks them. It serves on loopback only, without TLS, until it is ended.
//
// usage: idp FILE
package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const (
	realm  = "suite"
	client = "cairn-suite" // for whom tokens are made
	path   = "/auth/realms/" + realm
	lasts  = 12 * time.Hour
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: idp FILE")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	host := listener.Addr().String()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "suite"}}, nil)
	check(err)
	token := func(subject string, more map[string]any) string {
		now := time.Now()
		claims := jwt.Claims{Issuer: "http://" + host + path, Subject: subject, Audience: jwt.Audience{client}, IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(lasts))}
		text, err := jwt.Signed(signer).Claims(claims).Claims(map[string]any{"azp": client}).Claims(more).Serialize()
		check(err)
		return text
	}
	tags := map[string]any{"https://aws.amazon.com/tags": map[string]any{"principal_tags": map[string][]string{"Department": {"Engineering"}}}}
	var b strings.Builder
	for _, line := range [][2]string{
		{"provider", host}, {"KC_REALM", realm}, {"aud", client}, {"azp", client}, {"sub", "program"}, {"thumbprint", strings.Repeat("0", 40)},
		{"token", token("program", nil)}, {"user_token", token("user", tags)},
	} {
		fmt.Fprintf(&b, "%s = %s\n", line[0], line[1])
	}
	check(os.WriteFile(os.Args[1]+".new", []byte("[webidentity]\n"+b.String()), 0o600))
	check(os.Rename(os.Args[1]+".new", os.Args[1])) // who waits for the file finds all of it

	answer := func(v any) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if err := json.NewEncoder(w).Encode(v); err != nil {
				log.Print(err)
			}
		}
	}
	http.Handle(path+"/.well-known/openid-configuration", answer(map[string]string{"issuer": "http://" + host + path, "jwks_uri": "http://" + host + path + "/keys"}))
	http.Handle(path+"/keys", answer(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &key.PublicKey, KeyID: "suite", Algorithm: "ES256", Use: "sig"}}}))
	check((&http.Server{ReadHeaderTimeout: time.Minute}).Serve(listener))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

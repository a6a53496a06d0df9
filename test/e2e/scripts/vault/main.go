// Command vault runs HashiCorp's Vault with what a test of keys in a key service needs: the transit engine, AppRole,
// and storage in files. It is asked as its command is, and knows no more of the configuration than that test writes.
//
// usage: vault server -config FILE
package main

import (
	"fmt"
	"net"
	"net/http"
	"os"

	log "github.com/hashicorp/go-hclog"
	"github.com/hashicorp/hcl"
	"github.com/hashicorp/vault/builtin/credential/approle"
	"github.com/hashicorp/vault/builtin/logical/transit"
	vaulthttp "github.com/hashicorp/vault/http"
	"github.com/hashicorp/vault/logical"
	"github.com/hashicorp/vault/physical/file"
	"github.com/hashicorp/vault/vault"
)

func main() {
	if len(os.Args) != 4 || os.Args[1] != "server" || os.Args[2] != "-config" {
		fmt.Fprintln(os.Stderr, "usage: vault server -config FILE")
		os.Exit(2)
	}
	if err := run(os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "vault:", err)
		os.Exit(1)
	}
}

func run(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var config struct {
		Storage  map[string]struct{ Path string }
		Listener map[string]struct{ Address string }
		API      string `hcl:"api_addr"`
	}
	if err := hcl.Unmarshal(text, &config); err != nil {
		return err
	}
	logger := log.New(nil)
	store, err := file.NewFileBackend(map[string]string{"path": config.Storage["file"].Path}, logger)
	if err != nil {
		return err
	}
	core, err := vault.NewCore(&vault.CoreConfig{Physical: store, Logger: logger, DisableMlock: true, RedirectAddr: config.API,
		LogicalBackends: map[string]logical.Factory{"transit": transit.Factory}, CredentialBackends: map[string]logical.Factory{"approle": approle.Factory}})
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", config.Listener["tcp"].Address)
	if err != nil {
		return err
	}
	return http.Serve(l, vaulthttp.Handler(&vault.HandlerProperties{Core: core}))
}

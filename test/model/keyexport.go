package model

import (
	"context"
	"net"
	"net/http"
	"path"

	"cairn/server/admin"
	"cairn/server/keys/escrow"
)

// adminClient calls the admin API of a machine with the root credentials.
func (m *machine) adminClient() *admin.Client {
	client := &admin.Client{Base: "http://" + m.host + ":9001", AccessKey: m.site.root.AccessKey, SecretKey: m.site.root.SecretKey}
	client.HTTP = &http.Client{Timeout: commandTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return m.site.clientHost.Dial(ctx, addr) },
	}}
	return client
}

// exportKeys returns the unencrypted result of 'cairn keys export'.
func (m *machine) exportKeys() ([]byte, error) {
	export, _, err := m.adminClient().ExportKeys(context.Background(), nil, nil)
	return export, err
}

// exportStartKeys returns the part of 'cairn keys export' that restores a data directory.
func (m *machine) exportStartKeys() (*escrow.StartKeys, error) {
	export, err := m.exportKeys()
	if err != nil {
		return nil, err
	}
	keys, err := escrow.StartKeysOf(export)
	return &keys, err
}

// keepOneShare removes the key shares of all drives but one, which must be enough with an export.
func (m *machine) keepOneShare() {
	kept := false
	for _, d := range m.drives {
		name := path.Join(d.mountPoint, "keys.share")
		if _, err := d.mem.Stat(name); err != nil {
			continue
		}
		if kept {
			must(d.mem.Remove(name))
		}
		kept = true
	}
}

package cli

import (
	"context"
	"fmt"
	"net"
	"syscall"

	"cairn/server/admin"
	"cairn/server/config"
)

// localServer returns the addresses in the data directory, or nil if the command must not use them. Credentials from
// variables or a file need not belong to a ./data that happens to exist, so they keep the default address.
func localServer(d Deps, cfg *config.Config) *config.Addresses {
	if d.selected.defaulted["data-dir"] && cfg.RootAccessKey != "" {
		return nil
	}
	return config.ReadAddresses(cfg.ServerDir())
}

// adminDefaulted reports whether nothing names the admin address.
func (s selection) adminDefaulted() bool {
	short, exists := s.defaulted["admin"] // a flag of its own only in ownSettings
	return s.defaulted["admin-listen"] && (short || !exists)
}

// localClient returns a client without credentials. Unless the admin address is named, it is the one in the data
// directory.
func localClient(d Deps, cfg *config.Config, at adminAddress) *admin.Client {
	local := localServer(d, cfg)
	if local == nil {
		return at.client(d)
	}
	client, transport := d.selected.connection.toLocal(local).client(d, localAdminURL(local))
	if !d.selected.adminDefaulted() {
		if named := at.client(d); named.Base != client.Base && named.Base != config.AdminURL(here(local.Admin), false) {
			return named
		}
		return client
	}
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if err := checkLocal(ctx, d, local); err != nil { // for each connection: commands that wait outlive servers
			return nil, err
		}
		return dial(ctx, network, address)
	}
	return client
}

func localAdminURL(local *config.Addresses) string {
	return config.AdminURL(here(local.Admin), local.AdminTLS)
}

// checkLocal returns nil if the server of a data directory still listens at the addresses that it has saved there.
func checkLocal(ctx context.Context, d Deps, local *config.Addresses) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, transport := d.selected.connection.toLocal(local).client(d, localAdminURL(local))
	id, err := admin.Identify(ctx, transport, localAdminURL(local))
	if err != nil || id.Directory == local.ID {
		return err
	}
	return &replacedError{local}
}

// replacedError reports that another server has taken the address of a data directory's server.
type replacedError struct{ local *config.Addresses }

func (e *replacedError) Error() string {
	return fmt.Sprintf("the server of %s no longer listens at %s, and another one does. Start it, or specify its address with --admin", e.local.DataDir, e.local.Admin)
}

// Unwrap lets the commands that also work without a server continue.
func (e *replacedError) Unwrap() error { return syscall.ECONNREFUSED }

// useLocalS3 replaces the S3 settings that nothing names with those in the data directory, which it returns. It returns
// nil if it does not use them.
func useLocalS3(d Deps, cfg *config.Config) *config.Addresses {
	local := localServer(d, cfg)
	if local == nil || !d.selected.defaulted["listen"] {
		return nil
	}
	cfg.Listen = local.S3
	if d.selected.defaulted["region"] {
		cfg.Region = local.Region
	}
	if d.selected.defaulted["tls-cert"] {
		cfg.TLSCert = local.TLSCert
	}
	return local
}

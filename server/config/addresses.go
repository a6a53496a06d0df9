package config

import (
	"encoding/json"
	"os"
	"path/filepath"

	"cairn/storage/base/textfile"
	"cairn/storage/drive/vfsx"
)

// AddressesFile is the file in the data directory from which commands learn where its server listens. It stays when the
// server stops, so that they do not turn to another server at the default address.
const AddressesFile = "addresses.json"

// Addresses is the content of AddressesFile.
type Addresses struct {
	ID      string `json:"id"`       // random; the server identifies itself with it
	DataDir string `json:"data_dir"` // absolute
	Admin   string `json:"admin"`    // HOST:PORT
	S3      string `json:"s3"`       // HOST:PORT
	Region  string `json:"region"`
	TLSCert string `json:"tls_cert,omitempty"` // absolute

	AdminTLS bool `json:"admin_tls,omitempty"`
	// Signatures is always true. Without it, the commands of 0.6.0 send the secret key to a server that asks for it.
	Signatures bool `json:"signatures,omitempty"`
}

// ReadAddresses returns the addresses of the server that last ran in dir, or nil if they are unknown. They are unknown
// in a copy of the directory, and in a volume seen from outside its container: there, they would lead to another
// server.
func ReadAddresses(dir string) *Addresses {
	var a Addresses
	text, err := textfile.Read(filepath.Join(dir, AddressesFile))
	if err != nil || json.Unmarshal([]byte(text), &a) != nil || a.ID == "" {
		return nil
	}
	here, err := os.Stat(dir)
	if err != nil {
		return nil
	}
	if recorded, err := os.Stat(a.DataDir); err != nil || !os.SameFile(here, recorded) {
		return nil
	}
	return &a
}

// Save writes the addresses to their data directory, unless they are unchanged.
func (a Addresses) Save() (err error) {
	for _, path := range []*string{&a.DataDir, &a.TLSCert} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	if old := ReadAddresses(a.DataDir); old != nil && *old == a {
		return nil
	}
	data, err := json.MarshalIndent(a, "", "  ")
	if err != nil {
		return err
	}
	file := filepath.Join(a.DataDir, AddressesFile)
	if err = vfsx.ReplacePrivateFile(vfsx.OS(), file, append(data, '\n')); err != nil {
		_ = os.Remove(file) // it is outdated
	}
	return err
}

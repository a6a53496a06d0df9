package admin

import (
	"context"
	"crypto/ecdh"
	"crypto/hpke"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// Operations for backups of keys. Servers use them through KeyBackupHandlers, and clients through their methods.
var (
	exportKeys = Endpoint[*sealedDocument, sealedDocument]{
		pattern: "POST /v1/keysbackup", action: "cairn:ExportKeys", errors: userErrors, request: jsonBody[sealedDocument]("the request"),
		doc:  "For `cairn keys export`: the keys, encrypted for the caller. With `file`, they count as saved only after a second request with the `receipt`.",
		body: routing.Body{Format: routing.JSON, BytesMax: 2 << 20, ItemsMax: 100_000},
	}
	getImportKey = Endpoint[None, sealedDocument]{
		pattern: "GET /v1/keysbackup", action: "cairn:ChangeKeys", errors: userErrors,
		doc: "For `cairn keys import`: the public key with which to encrypt the keys.",
	}
	importKeys = Endpoint[*sealedDocument, *KeysImported]{
		pattern: "PUT /v1/keysbackup", action: "cairn:ChangeKeys", errors: userErrors, request: jsonBody[sealedDocument]("the backup"),
		doc:  "For `cairn keys import`: restores the keys.",
		body: routing.Body{Format: routing.JSON, BytesMax: 64 << 20, ItemsMax: 100_000},
		pool: routing.Pool{Of: "restores of keys", Max: 1},
	}
)

// sealedDocument carries keys over a connection that others may be able to read. It uses HPKE with a key that the
// receiver generated.
type sealedDocument struct {
	Keys   []string `json:"keys,omitempty"` // requested keys
	To     []byte   `json:"to,omitempty"`   // public key of the receiver of the response
	Sealed []byte   `json:"sealed,omitempty"`

	File    *ExportFile    `json:"file,omitempty"`
	Receipt *ExportReceipt `json:"receipt,omitempty"`
}

// ExportFile says where an export of all keys will be saved. Empty fields are unknown.
type ExportFile struct {
	Boot  string `json:"boot,omitempty"`  // identifies the kernel
	Disks string `json:"disks,omitempty"` // as that kernel names them
}

// ExportReceipt describes an export of all keys that the store has not recorded yet.
type ExportReceipt struct {
	At         time.Time `json:"at"`
	Secrets    []string  `json:"secrets,omitempty"`    // fingerprints
	Endangered bool      `json:"endangered,omitempty"` // the file would be lost with a drive or with the keys
}

func sealTo(to, text []byte) ([]byte, error) {
	public, err := hpke.DHKEM(ecdh.X25519()).NewPublicKey(to)
	if err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, "", "the key to seal to", err)
	}
	return hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte("cairn keys"), text)
}

func openFrom(own hpke.PrivateKey, sealed []byte) ([]byte, error) {
	text, err := hpke.Open(own, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte("cairn keys"), sealed)
	return text, errs.Wrap(errs.InvalidArgument, "", "the sealed keys", err)
}

// KeyBackupHandlers serves backups of keys. export and restore handle them unencrypted. export returns a receipt if it
// leaves the record to confirm.
func KeyBackupHandlers(
	export func(ctx context.Context, names []string, file *ExportFile) ([]byte, *ExportReceipt, error),
	confirm func(context.Context, *ExportReceipt) error, restore func(context.Context, []byte) (*KeysImported, error),
) []Handler {
	own, keyErr := hpke.DHKEM(ecdh.X25519()).GenerateKey()
	return []Handler{
		exportKeys.Handle(func(ctx context.Context, in *sealedDocument) (out sealedDocument, err error) {
			if in.Receipt != nil {
				return out, confirm(ctx, in.Receipt)
			}
			text, receipt, err := export(ctx, in.Keys, in.File)
			if out.Receipt = receipt; err == nil {
				out.Sealed, err = sealTo(in.To, text)
			}
			return out, err
		}),
		getImportKey.Handle(func(context.Context, None) (sealedDocument, error) {
			if keyErr != nil {
				return sealedDocument{}, keyErr
			}
			return sealedDocument{To: own.PublicKey().Bytes()}, nil
		}),
		importKeys.Handle(func(ctx context.Context, in *sealedDocument) (*KeysImported, error) {
			if keyErr != nil {
				return nil, keyErr
			}
			text, err := openFrom(own, in.Sealed)
			if err != nil {
				return nil, err
			}
			return restore(ctx, text)
		}),
	}
}

// ExportKeys requests some keys, or all of them. The result is unencrypted, and the caller encrypts it. On the network,
// the keys are encrypted. If there is a receipt, the export counts only after ConfirmExport. file may be nil.
func (c *Client) ExportKeys(ctx context.Context, names []string, file *ExportFile) ([]byte, *ExportReceipt, error) {
	own, err := hpke.DHKEM(ecdh.X25519()).GenerateKey()
	if err != nil {
		return nil, nil, err
	}
	out, err := exportKeys.Call(ctx, c, &sealedDocument{Keys: names, To: own.PublicKey().Bytes(), File: file})
	if err != nil {
		return nil, nil, err
	}
	text, err := openFrom(own, out.Sealed)
	return text, out.Receipt, err
}

// ConfirmExport tells the store that an export is saved, and can be opened.
func (c *Client) ConfirmExport(ctx context.Context, receipt *ExportReceipt) error {
	_, err := exportKeys.Call(ctx, c, &sealedDocument{Receipt: receipt})
	return err
}

// ImportKeys restores the keys of a result of ExportKeys.
func (c *Client) ImportKeys(ctx context.Context, backup []byte) (*KeysImported, error) {
	server, err := getImportKey.Call(ctx, c, None{})
	if err != nil {
		return nil, err
	}
	sealed, err := sealTo(server.To, backup)
	if err != nil {
		return nil, err
	}
	return importKeys.Call(ctx, c, &sealedDocument{Sealed: sealed})
}

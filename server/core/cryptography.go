package core

import (
	"crypto/fips140"

	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
	"cairn/storage/codec/widegcm"
)

// chooseCryptography decides whether cairn's own assembly is used. FIPS 140 mode implies --standard-crypto.
func (c *Core) chooseCryptography() error {
	if fips140.Enforced() {
		return errs.New(errs.InvalidArgument, "", "", "cairn cannot run with GODEBUG=fips140=only, because S3 needs MD5 and cairn chooses the nonces of AES-GCM itself: use GODEBUG=fips140=on")
	}
	if !c.StandardCrypto() {
		c.WideGCM = widegcm.NewGuard()
	}
	return nil
}

// StandardCrypto reports whether all cryptographic assembly of cairn is turned off.
func (c *Core) StandardCrypto() bool { return c.cfg.StandardCrypto || fips140.Enabled() }

// assemblyInUse returns the algorithms that this node computes with cairn's own assembly.
func (c *Core) assemblyInUse() (names []string) {
	if c.WideGCM.On() {
		names = append(names, "AES-GCM")
	}
	if !c.StandardCrypto() {
		names = append(names, checksum.Assembly()...)
	}
	return names
}

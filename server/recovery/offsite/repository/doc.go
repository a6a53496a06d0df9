// Package repository reads and writes encrypted chunks, and the metadata that names them, in an S3 bucket. It is the
// format of off-site backups and of remote tiers, and knows nothing about a running store.
//
// docs/internals/offsite.md has the names of the files, and the proofs with which they are deleted.
//
// # Packs
//
// The contents of a pack are the stored bytes of chunks, one after the other. They are divided into segments of 64 KiB,
// of which the last may be shorter. Each segment is followed by its tag of AES-256-GCM. The key is HMAC-SHA256 of
// "pack" and the pack's ID under the repository's key, and the nonce is the segment's number, big endian. So a segment
// opens only in its place.
//
// # Pieces and manifests
//
// Both are compressed with zstd, and sealed (package seal) with the repository's key and their name as the purpose. A
// piece has rows as in a backup of the metadata (package backup). A manifest is a Manifest as JSON.
//
// A list of packs in it is base64 of one record for each: a byte of flags (1: PackUse.Only, 4: PackUse.Tiered), then with flag 2 the
// repository (8 bytes, big endian) and the writer of this and the following packs, the other 12 bytes of the pack's ID, and Bytes and
// End minus Bytes as signed varints.
//
// # Errors
//
// Whatever the provider does wrong is errs.Unavailable, so that clients get 503. IsFileFault tells the faults of one
// file from those of the provider.
package repository

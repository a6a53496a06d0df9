package objects

import (
	"crypto/sha256"
	"encoding/binary"

	"cairn/storage"
)

// As at S3, the initiator of a multipart upload can abort it and list its parts, even if policies allow only
// s3:PutObject. The upload ID identifies the initiator: half of its nonce is random, and the other half is a hash of
// that and the initiator.

// uploadNonce returns the nonce of a new upload. Uploads of anonymous clients have no initiator.
func uploadNonce(acct *Account, random uint64) uint64 {
	if who := acct.initiator(); who != "" {
		return random>>32<<32 | uint64(initiatorMark(who, random))
	}
	return random
}

func initiatorMark(who string, nonce uint64) uint32 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32([]byte("upload of "+who+" "), uint32(nonce>>32)))
	return binary.BigEndian.Uint32(sum[:])
}

// initiator identifies the caller by IDs that never change and are never reused; "" for anonymous clients.
func (a *Account) initiator() string {
	if a.Identity == nil || a.Identity.Root {
		return a.ID
	}
	return a.ID + " " + a.Identity.UserID
}

func aboutUpload(action string) bool {
	return action == "s3:AbortMultipartUpload" || action == "s3:ListMultipartUploadParts"
}

// isInitiator reports whether the account is the initiator of the request's upload, and the action is one that
// initiators can do.
func (a *Account) isInitiator(action string) bool {
	if !aboutUpload(action) || a.initiator() == "" {
		return false
	}
	id, err := storage.ParseUploadID(a.Request.UploadID)
	return err == nil && initiatorMark(a.initiator(), id.Nonce) == uint32(id.Nonce)
}

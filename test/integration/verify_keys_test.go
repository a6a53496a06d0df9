//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/pki"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/keys/escrow"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// A node.pem from 0.4.0 has no checksum, so its node can start with a damaged secret.
func TestVerifyFindsAnotherNodeThatCannotOpenTheKeys(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true})
		defer end(t, c)
		_, err := coreAt(c.Nodes[0]).Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{
			Bucket: cores.Bucket, Key: "k", Body: harness.NewBody([]byte("text")), Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3},
		})
		testkit.Must(t, err)
		n, path := c.Nodes[1], c.Nodes[1].Dir+"/"+escrow.IdentityFile
		testkit.Must(t, n.Stop())
		file, err := escrow.ReadKeyFile(n.FS(), path)
		testkit.Must(t, err)
		id, err := pki.Decode(file)
		testkit.Must(t, err)
		id.Seal[0]++
		file, err = id.Encode()
		testkit.Must(t, err)
		testkit.Must(t, vfsx.ReplacePrivateFile(n.FS(), path, file))
		testkit.Must(t, n.Start(t.Context()))
		time.Sleep(time.Minute)
		r, err := coreAt(c.Nodes[0]).Verify(t.Context(), false, nil)
		if want := fmt.Sprintf("node %s cannot read encrypted data", n.Name); err != nil || !strings.Contains(fmt.Sprint(r.Problems), want) {
			t.Errorf("verify finds %v (%v), want %q", r.Problems, err, want)
		}
	})
}

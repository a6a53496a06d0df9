//go:build integration

package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/cmd/cairn/cli"
	"cairn/server/recovery/offsite/repository"
	offsiterestore "cairn/server/recovery/offsite/restore"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/wait"
)

// lastRound opens the backup, and returns its newest manifest.
func (p *offsiteProvider) lastRound() (*offsiterestore.Archive, *repository.Manifest) {
	t := p.t
	passphrase, err := os.ReadFile(strings.TrimPrefix(p.passphrase, "@"))
	testkit.Must(t, err)
	at := site.Site{Endpoint: p.url, Plaintext: true, AccessKey: p.root.AccessKey, SecretKey: p.root.SecretKey}
	options := &offsiterestore.Options{Site: at, Bucket: "acme-backup", Passphrase: string(passphrase)}
	archive, err := offsiterestore.Open(t.Context(), options, nil, time.Now)
	testkit.Must(t, err)
	t.Cleanup(archive.Close)
	all, err := archive.Rounds(t.Context())
	testkit.Must(t, err)
	all = all.Restorable()
	m, err := archive.Manifest(t.Context(), all[len(all)-1].RoundName)
	testkit.Must(t, err)
	return archive, m
}

// putNextRound writes m as a further round of its writer, and returns its label.
func putNextRound(t *testing.T, archive *offsiterestore.Archive, m *repository.Manifest) string {
	m.Name.Number++
	testkit.Must(t, archive.PutManifest(t.Context(), m))
	return m.Name.Label()
}

// startWithStoppedOriginal returns a provider with a backup of "hot" and "cold".
func startWithStoppedOriginal(t *testing.T) *offsiteProvider {
	cloud, original := startWithTwoObjects(t)
	original.Stop()
	return cloud
}

func TestExpiredRoundIsRestoredWhileItsFilesExist(t *testing.T) {
	t.Parallel()
	cloud := startWithStoppedOriginal(t)
	archive, m := cloud.lastRound()
	m.Name.KeepDays = 0
	expired := putNextRound(t, archive, m)
	putNextRound(t, archive, m)
	time.Sleep(2 * time.Second) // listings have whole seconds
	newest := putNextRound(t, archive, m)

	restored, out := cloud.restoreAndStart("--round", expired)
	wantText(t, out, "This round has expired")
	restored.wantFound("hot")
	if out := cairn(t, cloud.restore("--data-dir", t.TempDir())...); !strings.Contains(out, newest) || strings.Contains(out, "has expired") {
		t.Errorf("want round %s without a note, got %s", newest, out)
	}
}

func TestRoundThatHasLostMostDataIsRestoredOnlyByName(t *testing.T) {
	t.Parallel()
	cloud := startWithStoppedOriginal(t)
	archive, m := cloud.lastRound()
	fuller := m.Name
	m.Fuller = &repository.FullerRound{Name: fuller, Began: m.Began, Bytes: 3 * m.Totals.Bytes}
	emptied := putNextRound(t, archive, m)
	time.Sleep(time.Second)
	for _, want := range []string{"round " + emptied + " has only", "round " + fuller.Label() + " from", "--round"} {
		refused(t, want, cloud.restore("--data-dir", t.TempDir())...)
	}
	refused(t, "has only", cloud.restore("--data-dir", t.TempDir(), "--round", time.Now().Format(time.RFC3339))...)
	cairn(t, cloud.restore("--data-dir", t.TempDir(), "--round", emptied)...)

	_, err := cloud.s3.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new("acme-backup"), Key: new("rounds/" + fuller.String())})
	testkit.Must(t, err)
	wantText(t, cairn(t, cloud.restore("--data-dir", t.TempDir())...), emptied)
}

func TestRestoreSaysWhatARoundCoversAndWhichFormatItHas(t *testing.T) {
	t.Parallel()
	cloud := startWithStoppedOriginal(t)
	archive, m := cloud.lastRound()
	restore := func() (done offsiterestore.Result) {
		testkit.Must(t, json.Unmarshal([]byte(cairn(t, cloud.restore("--data-dir", t.TempDir(), "--json")...)), &done))
		return done
	}
	whole := restore()
	m.Without, m.Others = []storage.StorageClass{"GLACIER"}, []repository.Location{{Site: "cloud", Bucket: "acme-cold"}}
	m.Totals.LeftOut, m.Totals.Uncopied, m.Totals.TierBytes = 2, 3, 70_000
	putNextRound(t, archive, m)
	partial := restore()
	if want := whole.HomeBytes - 70_000; partial.HomeBytes != want {
		t.Errorf("%d bytes come home, want %d", partial.HomeBytes, want)
	}
	for _, want := range []string{"GLACIER, so this round only names the data of 2 objects", "data of 3 objects", "only in cloud/acme-cold"} {
		wantText(t, strings.Join(partial.Notes, "\n"), want)
	}

	m.Groups[len(m.Groups)-1].StoreFormat = int(topology.FormatNewest) + 1
	putNextRound(t, archive, m)
	refused(t, fmt.Sprintf("format %d", topology.FormatNewest+1), cloud.restore("--data-dir", t.TempDir())...)
}

func TestRestoreSaysThatAKeyFileOrManifestIsArchived(t *testing.T) {
	t.Parallel()
	for _, folder := range []string{"keys/", "rounds/"} {
		t.Run(folder, func(t *testing.T) {
			t.Parallel()
			cloud, ctx, bucket := startWithStoppedOriginal(t), t.Context(), new("acme-backup")
			list, err := cloud.s3.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: bucket, Prefix: &folder})
			testkit.Must(t, err)
			for _, file := range list.Contents {
				got, err := cloud.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: file.Key})
				testkit.Must(t, err)
				data, err := io.ReadAll(got.Body)
				testkit.Must(t, err)
				testkit.Must(t, got.Body.Close())
				_, err = cloud.s3.PutObject(ctx,
					&s3.PutObjectInput{Bucket: bucket, Key: file.Key, Body: bytes.NewReader(data), StorageClass: types.StorageClassGlacier})
				testkit.Must(t, err)
			}
			command := cloud.restore("--data-dir", t.TempDir())
			refused(t, "repeat this command in some hours", command...)
			wait.Until(t, restorePatience, "a restore after the retrieval", func() bool {
				code, _, _ := clitest.Run(ctx, deps(), command...)
				return code == cli.ExitOK
			})
		})
	}
}

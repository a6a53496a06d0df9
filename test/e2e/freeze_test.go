//go:build e2e

package e2e

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/cockroachdb/pebble/v2"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestFreezeRelease has the binary of a release write the frozen stores, and opens them. With CAIRN_FREEZE=VERSION, it
// adds those of that release to testdata/frozen. Otherwise, it tries the last release in a temporary directory.
func TestFreezeRelease(t *testing.T) {
	tier.Release(t)
	all := allReleases()
	from, dir := all[len(all)-1], t.TempDir()
	if version := os.Getenv("CAIRN_FREEZE"); version != "" {
		from, dir = releaseOf(t, version), frozenDir
	}
	for _, kind := range []frozenKind{frozenProcess, frozenCluster} {
		t.Run(string(kind), func(t *testing.T) {
			freeze(t, newFrozenFile(t, dir, from, kind), from, kind)
			s := thaw(t, dir, from, kind)
			startAll(s.all)
			s.wantContents(s.all[0], "after thawing")
		})
	}
	t.Run(string(frozenRepository), func(t *testing.T) {
		file := newFrozenFile(t, dir, from, frozenRepository)
		freezeRepository(t, file, from)
		restoreFrozenRepository(t, file)
	})
}

// newFrozenFile is frozenFile for an archive that must not exist yet.
func newFrozenFile(t *testing.T, dir string, r release, kind frozenKind) string {
	t.Helper()
	file := frozenFile(dir, r, kind)
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("%s exists: delete it if you want to replace it", file)
	}
	return file
}

// frozenPublicURL is that of the frozen stores, from format 7 on.
const frozenPublicURL = "https://s3.example.com"

// freeze fills a store of a release, and packs it into a file.
func freeze(t *testing.T, file string, r release, kind frozenKind) {
	m := manifest{Nodes: frozenNodes(r, kind)}
	all := startFrozenNodes(t, r, m.Nodes)
	first := all[0]
	e := &everything{t: t, p: first, content: repeatingBytes, encryptedSize: 1500, frozen: true}
	e.fill()
	dirs := map[string]string{}
	if r.format >= 2 {
		e.bucketWithSettings(kind)
		m.UserPassword = first.newPassword("reader")
	}
	if r.format >= 4 {
		e.bucketWithHistory()
	}
	if r.format >= 7 {
		first.mustAdmin("public-url", frozenPublicURL)
	}
	m.Responses = e.look()
	m.OpenUpload, m.UserAccessKey, m.UserSecretKey, m.Unencrypted = e.open, e.user.access, e.user.secret, e.plain
	first.waitWhole(clusterMax)
	if r.format >= 2 {
		dirs[frozenBackup] = filepath.Join(t.TempDir(), frozenBackup)
		bin, err := r.binary()
		testkit.Must(t, err)
		output := "--output"
		if r.format < 6 {
			output = "--to"
		}
		args := []string{"backup", "metadata", output, dirs[frozenBackup], "--data-dir", first.data, "--admin-listen", first.admin}
		if out, err := exec.CommandContext(t.Context(), bin, args...).CombinedOutput(); err != nil {
			t.Fatalf("the backup: %v: %s", err, out)
		}
	}
	for i, p := range all {
		dirs[m.Nodes[i].Name] = p.data
		if kind == frozenProcess {
			p.stop(startTimeout)
		} else {
			p.kill()
		}
	}
	if kind == frozenCluster {
		for i, p := range all {
			m.Nodes[i].Unapplied = unappliedEntries(t, p)
			t.Logf("%s has %d unapplied entries", m.Nodes[i].Name, m.Nodes[i].Unapplied)
			if m.Nodes[i].Unapplied < unappliedMin {
				t.Fatalf("want at least %d", unappliedMin)
			}
		}
	}
	packFrozen(t, file, m, dirs)
}

// unappliedMin is more than the entries that elections and an idle cluster add, so the rest are writes of clients.
const unappliedMin = 50

// frozenNodes returns the processes of a store. Their flags keep it small, and the same at any later date.
func frozenNodes(r release, kind frozenKind) []frozenNode {
	flags := []string{"--drives-per-zone", "2", "--reserve", "16MiB", "--restore-time-max", "1ms"}
	if r.format >= 2 {
		flags = append(flags, "--default-encryption", "none") // encrypted data does not compress
	}
	if kind == frozenProcess {
		return []frozenNode{{Name: "store", Flags: append(flags, "--zones", "3")}}
	}
	var all []frozenNode
	for _, zone := range []string{"a", "b", "c"} {
		// With TLS, the cluster would expire with its CA after ten years.
		own := []string{"--node", zone + "1", "--zone", zone, "--cluster-plaintext"}
		all = append(all, frozenNode{Name: zone + "1", Flags: slices.Concat(own, flags)})
	}
	return all
}

// startFrozenNodes starts a new store, and waits until it uses all its drives.
func startFrozenNodes(t *testing.T, r release, list []frozenNode) []*process {
	c := &hardware{nodes: &nodes{t: t}}
	for i, node := range list {
		p := prepare(t, slices.Clone(node.Flags)...).runs(r.binary)
		c.all = append(c.all, p)
		if r.format >= 2 {
			p.args = append(p.args, "--console-listen", "off")
		}
		if len(list) > 1 {
			// Thawed nodes call these addresses until they learn the new ones, so no other test may use them.
			addr := fmt.Sprintf("127.77.%d.%d:19702", r.format, i+1)
			p.args = append(p.args, "--cluster-listen", addr, "--cluster-advertise", addr)
		}
		switch {
		case i > 0:
			token := filepath.Join(t.TempDir(), "token")
			c.shareCredentials(p)
			c.token(token)
			p.args = append(p.args, "--join-token", "@"+token)
		case len(list) > 1:
			_, _, err := config.EnsureCredentials(p.data)
			testkit.Must(t, err)
			p.args = append(p.args, "--cluster-init")
		}
		p.start()
	}
	wait.NoError(t, clusterMax, func() error {
		s := c.all[0].status()
		wide := slices.ContainsFunc(s.PGs, func(g status.PGs) bool { return g.Class == "STANDARD" && g.Scheme == s.Plans[0].Scheme })
		few := slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Voters < 3 })
		if len(s.Drives) != 6 || !s.Proof.OK || !wide || few {
			return fmt.Errorf("the store does not use all drives yet: %+v %+v %+v", s.Proof, s.PGs, s.Groups)
		}
		return nil
	})
	c.all[0].waitWhole(clusterMax)
	time.Sleep(stallMax) // until all nodes know the new placement groups
	return c.all
}

// repeatingBytes returns data whose shards compress well. Its period is a prime, so that shards differ.
func repeatingBytes(seed uint64, n int64) []byte {
	const period = 61
	return bytes.Repeat(noiseBytes(seed, period), int(n/period+1))[:n]
}

// bucketWithSettings adds the settings and kinds of encryption that format 2 has brought.
func (e *everything) bucketWithSettings(kind frozenKind) {
	c, ctx, bucket := e.p.client(), e.t.Context(), aws.String(settingsBucket)
	_, err := c.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket})
	e.must(err)
	encrypt := types.ServerSideEncryptionRule{
		ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAes256},
	}
	_, err = c.PutBucketEncryption(ctx, &s3.PutBucketEncryptionInput{
		Bucket:                            bucket,
		ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{Rules: []types.ServerSideEncryptionRule{encrypt}},
	})
	e.must(err)
	_, err = c.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: bucket, Policy: aws.String(`{"Version":"2012-10-17","Statement":[
		{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::` + settingsBucket + `/*"}]}`)})
	e.must(err)
	_, err = c.PutBucketCors(ctx, &s3.PutBucketCorsInput{Bucket: bucket, CORSConfiguration: &types.CORSConfiguration{
		CORSRules: []types.CORSRule{{AllowedMethods: []string{"GET"}, AllowedOrigins: []string{"https://example.com"}}},
	}})
	e.must(err)
	_, err = c.PutBucketWebsite(ctx, &s3.PutBucketWebsiteInput{Bucket: bucket, WebsiteConfiguration: &types.WebsiteConfiguration{
		IndexDocument: &types.IndexDocument{Suffix: aws.String("index.html")},
	}})
	e.must(err)

	e.put(settingsBucket, "inline", 100, nil)
	e.put(settingsBucket, "replicated", 1500, nil)
	e.put(settingsBucket, "colder", 1500, func(in *s3.PutObjectInput) { in.StorageClass = types.StorageClassGlacierIr })
	e.put(settingsBucket, customerKeyObject, 1500, func(in *s3.PutObjectInput) {
		in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = customerKey()
	})
	if kind == frozenProcess { // it is most of the archive, so once is enough
		e.put(settingsBucket, "erasure-coded", 128<<10, func(in *s3.PutObjectInput) { in.StorageClass = types.StorageClassStandardIa })
	}
	key := aws.String("multipart")
	up, err := c.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: key})
	e.must(err)
	part, err := c.UploadPart(ctx, &s3.UploadPartInput{
		Bucket: bucket, Key: key, UploadId: up.UploadId, PartNumber: aws.Int32(1), Body: bytes.NewReader(e.content(1, 1500)),
	})
	e.must(err)
	parts := &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: part.ETag}}}
	_, err = c.CompleteMultipartUpload(ctx,
		&s3.CompleteMultipartUploadInput{Bucket: bucket, Key: key, UploadId: up.UploadId, MultipartUpload: parts})
	e.must(err)
}

const historyBucket, historyDays, historyQuota = "history", "3217", "987654"

// bucketWithHistory adds what format 4 has brought: a quota, and versions that only the history of a bucket keeps.
func (e *everything) bucketWithHistory() {
	const bucket = historyBucket
	_, err := e.p.client().CreateBucket(e.t.Context(), &s3.CreateBucketInput{Bucket: aws.String(bucket)})
	e.must(err)
	for _, command := range []string{
		"bucket history " + bucket + " --days " + historyDays,
		"limits set --bucket " + bucket + " --objects " + historyQuota,
	} {
		if code, _, why := e.p.admins(strings.Fields(command)...); code != 0 {
			e.t.Fatalf("cairn %s: %s", command, why)
		}
	}
	e.put(bucket, "overwritten", 2000, nil)
	e.put(bucket, "overwritten", 2001, nil)
}

// unappliedEntries counts the entries that the Raft logs of a stopped process have beyond the applied indexes of its
// state stores. Packages raftlog and multiraft describe the keys.
func unappliedEntries(t *testing.T, p *process) (count uint64) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(p.data, "*", "*", "raftlog"))
	testkit.Must(t, err)
	for _, logDir := range logs {
		drive := filepath.Dir(logDir)
		files, err := harness.Readable(vfsx.OS(), p.data, []string{drive})
		testkit.Must(t, err)
		log := readRows(t, files, logDir)
		state := readRows(t, files, filepath.Join(drive, "state"))
		for key, value := range state {
			if len(key) != 10 || key[0] != 0x01 || key[9] != 'R' {
				continue
			}
			var record struct{ Replica string }
			testkit.Must(t, json.Unmarshal(value, &record))
			var applied uint64
			if row := state[key[:9]+"A"]; row != nil {
				applied = binary.BigEndian.Uint64(row[1:])
			}
			entries := string([]byte{'L', byte(len(record.Replica))}) + record.Replica
			for key := range log {
				if index, ok := strings.CutPrefix(key, entries); ok && binary.BigEndian.Uint64([]byte(index)) > applied {
					count++
				}
			}
		}
	}
	return count
}

// quietLogger omits what Pebble says about each file that it replays.
type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

// readRows returns all rows of a Pebble, and does not change its files.
func readRows(t *testing.T, files vfsx.FS, dir string) map[string][]byte {
	t.Helper()
	db, err := pebble.Open(dir, &pebble.Options{FS: files, ReadOnly: true, Logger: quietLogger{pebble.DefaultLogger}})
	testkit.Must(t, err)
	iter, err := db.NewIter(nil)
	testkit.Must(t, err)
	rows := map[string][]byte{}
	for ok := iter.First(); ok; ok = iter.Next() {
		rows[string(iter.Key())] = slices.Clone(iter.Value())
	}
	testkit.Must(t, errors.Join(iter.Close(), db.Close()))
	return rows
}

//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// operatorEnv returns the environment of a shell in which cairn and aws reach a server.
func operatorEnv(t *testing.T, p *process) []string {
	bin, err := build()
	testkit.Must(t, err)
	return append(p.env(), "PATH="+filepath.Dir(bin)+":"+awsOnPath(t)+":"+os.Getenv("PATH"),
		"CAIRN_DATA_DIR="+p.data, "CAIRN_LISTEN="+p.host, "CAIRN_ADMIN_LISTEN="+p.admin)
}

func TestDocsHistoryCommandsWork(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(testkit.RepoPath("docs", "guides", "undo.md"))
	testkit.Must(t, err)
	var script strings.Builder
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(text, -1) {
		script.Write(m[1])
	}
	out := command(t, append(operatorEnv(t, start(t)), "TZ=Asia/Kolkata"), t.TempDir(), "bash", "-xeuo", "pipefail", "-c", script.String())
	testkit.Excerpts(t)(out)
	for _, want := range []string{"\nportrait\n", "1 to change", "1 reverted, 1 recreated, 0 removed"} {
		if !strings.Contains(out, want) {
			t.Errorf("want %q in:\n%s", want, out)
		}
	}
}

func TestOneCommandUndoesRansomware(t *testing.T) { undoRansomware(t, 300, false) }

func TestOneCommandUndoesRansomwareInALargeBucket(t *testing.T) {
	tier.Release(t)
	undoRansomware(t, 100_000, true)
}

// victim is a bucket with versioning and history, and a directory with its files.
type victim struct {
	t           *testing.T
	p           *process
	client      *s3.Client // with the root credentials
	env         []string
	bucket, dir string
	objects     int
}

// undoRansomware kills the server as soon as the restore has started or, with midway, has saved some progress.
func undoRansomware(t *testing.T, objects int, midway bool) {
	p, steps := start(t), newClock(t)
	v := &victim{t: t, p: p, client: p.client(), env: operatorEnv(t, p), bucket: newBucket(t, p.endpoint), dir: t.TempDir(), objects: objects}
	v.fill()
	morning, at := v.versions(), time.Now()
	steps.step("fill")
	v.destroy()
	damaged := v.versions()
	steps.step("damage")
	out := v.restoreWithKill(at, midway)
	steps.step("restore, with a restart")
	if want := fmt.Sprintf("%d recreated, 1 removed, 0 unchanged, 0 left alone, 0 not restored\nCopied:  0 B", objects); !strings.Contains(out, want) {
		t.Errorf("want %q in:\n%s", want, out)
	}
	if differences := v.shell("aws s3 sync --dryrun --delete . s3://" + v.bucket); differences != "" {
		t.Errorf("aws s3 sync finds differences:\n%.2000s", differences)
	}
	if !slices.Equal(v.versions(), morning) {
		t.Error("want the versions of the morning, with their IDs and dates")
	}
	v.each(func(key string, want []byte) error {
		if got, err := get(t.Context(), v.client, v.bucket, key); err != nil || !bytes.Equal(got, want) {
			return fmt.Errorf("%s does not have the bytes of the morning: %v", key, err)
		}
		return nil
	})
	p.wantClean()
	steps.step("compare")
	_, undo, _ := strings.Cut(out, "To undo this restore:")
	if v.shell(strings.TrimSpace(undo) + " --yes"); !slices.Equal(v.versions(), damaged) {
		t.Error("the printed command does not undo the restore")
	}
	steps.step("undo")
}

func (v *victim) shell(line string) string { return command(v.t, v.env, v.dir, "bash", "-euc", line) }

// each calls fn concurrently with the files of the morning. They are inline, replicated and erasure-coded.
func (v *victim) each(fn func(key string, data []byte) error) {
	var group errgroup.Group
	group.SetLimit(32)
	for i := range v.objects {
		size := int64(i * 37 % 3000)
		if i%500 == 1 {
			size = 300_000
		}
		group.Go(func() error { return fn(fmt.Sprintf("%02d/file %d", i%50, i), noiseBytes(uint64(i), size)) })
	}
	testkit.Must(v.t, group.Wait())
}

func (v *victim) put(key string, data []byte) error {
	_, err := v.client.PutObject(v.t.Context(), &s3.PutObjectInput{Bucket: &v.bucket, Key: &key, Body: bytes.NewReader(data)})
	return err
}

func (v *victim) setVersioning(to types.BucketVersioningStatus) {
	_, err := v.client.PutBucketVersioning(v.t.Context(), &s3.PutBucketVersioningInput{Bucket: &v.bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: to}})
	testkit.Must(v.t, err)
}

func (v *victim) fill() {
	v.setVersioning(types.BucketVersioningStatusEnabled)
	v.shell("cairn bucket history " + v.bucket + " --days 7")
	testkit.Must(v.t, v.put("00/file 0", []byte("an older version")))
	earlier := time.Now().Add(-time.Hour)
	v.each(func(key string, data []byte) error {
		file := filepath.Join(v.dir, key)
		return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, data, 0o600), os.Chtimes(file, earlier, earlier), v.put(key, data))
	})
}

type listedVersion struct {
	key, id  string
	modified time.Time
}

func (v *victim) versions() (all []listedVersion) {
	for pages := s3.NewListObjectVersionsPaginator(v.client, &s3.ListObjectVersionsInput{Bucket: &v.bucket}); pages.HasMorePages(); {
		page, err := pages.NextPage(v.t.Context())
		testkit.Must(v.t, err)
		for _, o := range page.Versions {
			all = append(all, listedVersion{*o.Key, *o.VersionId, o.LastModified.UTC()})
		}
		for _, o := range page.DeleteMarkers {
			all = append(all, listedVersion{*o.Key, *o.VersionId, o.LastModified.UTC()})
		}
	}
	return all
}

func (v *victim) deleteAll(permanently bool) {
	for some := range slices.Chunk(v.versions(), 1000) {
		in := &s3.DeleteObjectsInput{Bucket: &v.bucket, Delete: &types.Delete{Quiet: aws.Bool(true)}}
		for _, o := range some {
			if permanently {
				in.Delete.Objects = append(in.Delete.Objects, types.ObjectIdentifier{Key: &o.key, VersionId: &o.id})
			} else if n := len(in.Delete.Objects); n == 0 || *in.Delete.Objects[n-1].Key != o.key {
				in.Delete.Objects = append(in.Delete.Objects, types.ObjectIdentifier{Key: &o.key})
			}
		}
		_, err := v.client.DeleteObjects(v.t.Context(), in)
		testkit.Must(v.t, err)
	}
}

// destroy does all the damage that the root credentials allow without the files of the node.
func (v *victim) destroy() {
	v.shell("cairn bucket history " + v.bucket + " --days 0")
	v.each(func(key string, data []byte) error { return v.put(key, append(data, "encrypted"...)) })
	v.deleteAll(false)
	v.setVersioning(types.BucketVersioningStatusSuspended)
	if v.deleteAll(true); len(v.versions()) > 0 {
		v.t.Fatal("want an empty bucket")
	}
	if _, err := v.client.DeleteBucket(v.t.Context(), &s3.DeleteBucketInput{Bucket: &v.bucket}); !strings.Contains(fmt.Sprint(err), "BucketNotEmpty") {
		v.t.Fatalf("deleting the bucket: got %v, want BucketNotEmpty", err)
	}
	testkit.Must(v.t, v.put("PAY.txt", []byte("pay")))
}

// restoreWithKill returns the output of the command, which must outlast the restart.
func (v *victim) restoreWithKill(at time.Time, midway bool) string {
	var out testkit.LogBuffer
	cmd := exec.CommandContext(v.t.Context(), "bash", "-c", fmt.Sprintf("exec cairn bucket restore %s --at '%s' --yes", v.bucket, status.ExactTime(at)))
	cmd.Env, cmd.Stdout, cmd.Stderr = v.env, &out, &out
	testkit.Must(v.t, cmd.Start())
	if !wait.Poll(2*time.Minute, time.Millisecond, func() bool { return strings.Contains(out.String(), "The restore has started") }) {
		v.t.Fatalf("the restore does not start:\n%s", out.String())
	}
	if midway {
		wait.Until(v.t, 2*time.Minute, "some progress", func() bool {
			return !strings.Contains(v.shell("cairn bucket restore --status "+v.bucket), " 0 recreated")
		})
	}
	v.p.kill()
	killed := time.Now()
	v.p.start()
	if err := cmd.Wait(); err != nil {
		v.t.Fatalf("%v\n%s", err, out.String())
	}
	var job status.RestoreJob
	testkit.Must(v.t, json.Unmarshal([]byte(v.shell("cairn bucket restore --status --json "+v.bucket)), &job))
	v.t.Logf("the kill interrupted the restore: %v\n%s", job.Finished.After(killed), out.String())
	if midway && !job.Finished.After(killed) {
		v.t.Error("the restore ended before the kill: use more objects")
	}
	return out.String()
}

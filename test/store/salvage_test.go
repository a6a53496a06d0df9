package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/salvage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

const salvageDrive = "/data/zone-a/drive-1"

// salvageStore is a store with one drive and one bucket.
type salvageStore struct {
	*testing.T
	fs     *memfs.Mem
	core   *core.Core
	bucket harness.Bucket
}

func withSalvageStore(t *testing.T, test func(s *salvageStore)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		s := &salvageStore{T: t, fs: memfs.New()}
		s.core = harness.MustOpen(t, harness.Options{FS: s.fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true})
		defer s.core.Close()
		s.bucket = harness.MustMakeBucket(t, s.core, "bucket")
		testkit.Must(t, s.bucket.Put(t.Context(), "first", []byte("creates the keys")))
		time.Sleep(10 * time.Second) // the drive gets the keys
		test(s)
	})
}

func plainAndEncrypted(t *testing.T, test func(s *salvageStore)) {
	t.Helper()
	t.Run("encrypted", func(t *testing.T) { withSalvageStore(t, test) })
	t.Run("plain", func(t *testing.T) {
		harness.Unencrypted(t)
		withSalvageStore(t, test)
	})
}

// numberedLines returns compressible bytes that differ at every offset.
func numberedLines(name string, size int) []byte {
	b := make([]byte, 0, size+1024)
	for pad := bytes.Repeat([]byte{'.'}, 500); len(b) < size; {
		b = append(fmt.Appendf(b, "%s %d\n", name, len(b)), pad...)
	}
	return b[:size]
}

// salvageUpload is a multipart upload.
type salvageUpload struct {
	s     *salvageStore
	key   storage.Key
	id    string
	etags map[int]string
}

func (s *salvageStore) begin(key storage.Key) *salvageUpload {
	up, err := s.core.Objects.CreateUpload(s.Context(), harness.Account, &objects.CreateUploadInput{Bucket: "bucket", Key: key})
	testkit.Must(s, err)
	return &salvageUpload{s, key, up.ID, map[int]string{}}
}

func (u *salvageUpload) put(number int, data []byte) []byte {
	out, err := u.s.core.Objects.UploadPart(u.s.Context(), harness.Account, &objects.UploadPartInput{
		Bucket: "bucket", Key: u.key, UploadID: u.id, Number: number, Body: harness.NewBody(data),
	})
	testkit.Must(u.s, err)
	u.etags[number] = out.ETag
	return data
}

func (u *salvageUpload) complete(cond objects.Conditions, numbers ...int) error {
	in := &objects.CompleteInput{Bucket: "bucket", Key: u.key, UploadID: u.id, Conditions: cond}
	for _, n := range numbers {
		in.Parts = append(in.Parts, objects.CompletePart{Number: n, ETag: u.etags[n]})
	}
	_, err := u.s.core.Objects.CompleteUpload(u.s.Context(), harness.Account, in)
	return err
}

// salvage reads a copy of the drive on which the frames that lose selects are zeros.
func (s *salvageStore) salvage(want salvage.Filter, lose func(*storage.ShardHeader) bool) []harness.Salvaged {
	fs := s.fs.KillClone()
	names, err := fs.List(salvageDrive + "/extents")
	testkit.Must(s, err)
	for i := 0; i < len(names) && lose != nil; i++ {
		s.zeroFrames(fs, salvageDrive+"/extents/"+names[i], lose)
	}
	found, err := harness.Salvage(s.Context(), fs, "/data", []string{salvageDrive}, want)
	testkit.Must(s, err)
	return found
}

func (s *salvageStore) zeroFrames(fs *memfs.Mem, path string, lose func(*storage.ShardHeader) bool) {
	s.zeroInFrames(fs, path, lose, func(fr *extent.Frame) (int64, int64) { return fr.Off, fr.Bytes })
}

func (s *salvageStore) zeroInFrames(
	fs *memfs.Mem, path string, lose func(*storage.ShardHeader) bool, part func(*extent.Frame) (off, n int64),
) {
	f, err := fs.OpenFile(path)
	testkit.Must(s, err)
	defer f.Close()
	info, err := f.Stat()
	testkit.Must(s, err)
	head, err := extent.ReadFileHeader(f, info.Size())
	testkit.Must(s, err)
	frames := extent.NewScanner(f, head.Salt, extent.FileHeaderBytes, info.Size())
	for fr, err := frames.Next(); !errors.Is(err, io.EOF); fr, err = frames.Next() {
		if testkit.Must(s, err); fr.Header.Type == extent.Shard && lose(&fr.Header.Shard) {
			testkit.Must(s, f.PunchHole(part(&fr)))
		}
	}
}

// wantVersions expects exactly these whole objects, the newest last.
func (s *salvageStore) wantVersions(found []harness.Salvaged, want ...[]byte) {
	s.Helper()
	if len(found) != len(want) {
		s.Fatalf("salvage has found %d objects and fragments, want %d", len(found), len(want))
	}
	for i, o := range found {
		if !o.Whole() || !bytes.Equal(o.Body, want[i]) {
			s.Errorf("version %d has the kind %d, %d bytes and lacks %q; want its %d bytes", i, o.Kind, len(o.Body), o.Lacks, len(want[i]))
		}
	}
}

func (s *salvageStore) wantOnlyFragments(what string, found []harness.Salvaged) {
	s.Helper()
	if len(found) == 0 || slices.ContainsFunc(found, func(o harness.Salvaged) bool { return o.Whole() }) {
		s.Errorf("%s: salvage has found %d things, want fragments and no whole object", what, len(found))
	}
}

func (s *salvageStore) wantClean() {
	s.Helper()
	report, err := s.core.Checker.Verify(s.Context(), false, func(status.Progress) {})
	if err != nil || len(report.Problems) > 0 {
		s.Errorf("verify has found %+v (%v), want nothing", report.Problems, err)
	}
}

func TestSalvageJoinsExactlyTheCompletedParts(t *testing.T) {
	withSalvageStore(t, func(s *salvageStore) {
		u := s.begin("key")
		last := u.put(9000, []byte("a small last part"))
		u.put(3, numberedLines("replaced", 2000))
		first := u.put(3, numberedLines("first", storage.PartBytesMin))
		u.put(4, numberedLines("left out", 2000))
		s.wantOnlyFragments("before the completion", s.salvage(salvage.Filter{}, nil))
		if u.complete(objects.Conditions{IfMatch: []string{"other"}}, 3, 9000) == nil {
			s.Fatal("a completion with a false condition has succeeded")
		}
		s.wantOnlyFragments("after a rejected completion", s.salvage(salvage.Filter{}, nil))
		time.Sleep(time.Second)
		since := time.Now().UnixMilli()
		for range 2 {
			testkit.Must(s, u.complete(objects.Conditions{}, 3, 9000))
		}
		s.wantVersions(s.salvage(salvage.Filter{}, nil), slices.Concat(first, last))
		time.Sleep(time.Minute) // the other parts are freed
		s.wantVersions(s.salvage(salvage.Filter{SinceMS: since}, nil), slices.Concat(first, last))
		s.wantClean()
		testkit.Must(s, s.bucket.Delete(s.Context(), "key"))
		time.Sleep(time.Minute)
		s.wantVersions(s.salvage(salvage.Filter{}, nil))
		s.wantClean()
	})
}

func TestSalvageNoticesEveryLostPartAndChunk(t *testing.T) {
	tier.CI(t)
	plainAndEncrypted(t, func(s *salvageStore) {
		u := s.begin("key")
		want := u.put(1, numberedLines("one", storage.ChunkBytesMax+100_000))
		want = append(want, u.put(2, numberedLines("two", storage.PartBytesMin))...)
		testkit.Must(s, s.bucket.Put(s.Context(), "source", want[:5000]))
		out, err := s.core.Objects.UploadPartCopy(s.Context(), harness.Account, &objects.UploadPartCopyInput{
			Bucket: "bucket", Key: u.key, UploadID: u.id, Number: 3, SourceBucket: "bucket", SourceKey: "source",
		})
		testkit.Must(s, err)
		u.etags[3], want = out.ETag, append(want, want[:5000]...)
		testkit.Must(s, u.complete(objects.Conditions{}, 1, 2, 3))
		only := salvage.Filter{Prefix: "key"}
		found := s.salvage(only, nil)
		s.wantVersions(found, want)
		for _, w := range found[0].Writes {
			for _, c := range w.Chunks {
				s.wantOnlyFragments("without a chunk", s.salvage(only, func(h *storage.ShardHeader) bool { return h.ID.Chunk == c.ID }))
			}
		}
		list := found[0].Owner.Write
		s.wantOnlyFragments("without the list", s.salvage(only, func(h *storage.ShardHeader) bool { return h.Owner.Write == list }))
	})
}

// formBody is a body whose last bytes are uncertain.
type formBody struct {
	objects.Body
	certain int64
}

func (b formBody) MinSize() int64       { return b.certain }
func (b formBody) Rest() (int64, error) { return b.Size() - b.certain, nil }

func TestSalvageNoticesTheLostEndOfAForm(t *testing.T) {
	plainAndEncrypted(t, func(s *salvageStore) {
		for i, c := range []struct {
			certain, rest int
			class         storage.StorageClass
		}{{70_000, 0, ""}, {128 << 10, 15_000, ""}, {128<<10 + 1, 15_000, storage.Glacier}, {50_000, 10, ""}} {
			key, want := fmt.Sprint("form", i), numberedLines("form", c.certain+c.rest)
			_, err := s.core.Objects.PutObject(s.Context(), harness.Account, &objects.PutInput{
				Bucket: "bucket", Key: storage.Key(key), Body: formBody{harness.NewBody(want), int64(c.certain)},
				Attributes: &metapb.Attributes{StorageClass: string(c.class)},
			})
			testkit.Must(s, err)
			only := salvage.Filter{Prefix: key}
			found := s.salvage(only, nil)
			s.wantVersions(found, want)
			for _, c := range found[0].Writes[0].Chunks {
				if len(found[0].Writes[0].Chunks) > 1 {
					s.wantOnlyFragments(key, s.salvage(only, func(h *storage.ShardHeader) bool { return h.ID.Chunk == c.ID }))
				}
			}
		}
	})
}

func TestSalvageExpandsArchivedObjects(t *testing.T) {
	tier.CI(t)
	plainAndEncrypted(t, func(s *salvageStore) {
		parts := [][]byte{numberedLines("one", 17<<20), numberedLines("two", 300_000)}
		testkit.Must(s, harness.PutParts(s.Context(), s.core.Objects, &objects.CreateUploadInput{
			Bucket: "bucket", Key: "key", Attributes: &metapb.Attributes{StorageClass: string(storage.Glacier)},
		}, parts...))
		found := s.salvage(salvage.Filter{}, nil)
		s.wantVersions(found, slices.Concat(parts...))
		last := found[0].Writes[0].Chunks[1]
		if last.Layout.Length > 100_000 {
			s.Fatalf("a chunk has %d bytes, want it compressed", last.Layout.Length)
		}
		s.wantOnlyFragments("without a piece", s.salvage(salvage.Filter{}, func(h *storage.ShardHeader) bool { return h.ID.Chunk == last.ID }))
	})
}

// A rewrite gives an old version the newest chunks, and its former ones stay for a while.
func TestSalvageIgnoresRewrites(t *testing.T) {
	plainAndEncrypted(t, func(s *salvageStore) {
		old, current := numberedLines("old", 300_000), numberedLines("current", 5000)
		testkit.Must(s, s.core.Objects.PutBucketVersioning(s.Context(), harness.Account, "bucket", true))
		u := s.begin("key")
		u.put(1, old)
		testkit.Must(s, u.complete(objects.Conditions{}, 1))
		time.Sleep(time.Second)
		testkit.Must(s, s.bucket.Put(s.Context(), "key", current))
		time.Sleep(time.Second)
		first := s.salvage(salvage.Filter{}, nil)[0]
		chunks := map[storage.Owner]*metapb.ChunkRef{}
		s.salvage(salvage.Filter{}, func(h *storage.ShardHeader) bool {
			if h.Owner.Write == first.Owner.Write || h.Owner.Write == first.Writes[0].Owner.Write {
				owner := storage.Owner{Bucket: h.Owner.Bucket, Key: "key", Write: h.Owner.Write}
				chunks[owner] = &metapb.ChunkRef{Id: bytes.Clone(h.ID.Chunk[:]), Pg: uint32(h.ID.PG)}
			}
			return false
		})
		download := s.core.Pins.Begin() // it keeps the former chunks
		download.Hold(first.Owner.Write, first.Writes[0].Owner.Write)
		for owner, ref := range chunks {
			testkit.Must(s, s.core.Repair.Reencoder.Rewrite(s.Context(), owner, ref))
		}
		found := s.salvage(salvage.Filter{}, nil)
		download.Release()
		if s.wantVersions(found, old, current); len(found[0].Writes[0].Chunks) != 2 {
			s.Errorf("the part has %d chunks, want the former and the new one", len(found[0].Writes[0].Chunks))
		}
		time.Sleep(time.Minute)
		s.wantVersions(s.salvage(salvage.Filter{}, nil), old, current)
		s.wantClean()
	})
}

func TestLostPartListCostsNoObject(t *testing.T) {
	withSalvageStore(t, func(s *salvageStore) {
		u := s.begin("key")
		want := u.put(1, numberedLines("part", 5000))
		testkit.Must(s, u.complete(objects.Conditions{}, 1))
		names, err := s.fs.List(salvageDrive + "/extents")
		testkit.Must(s, err)
		for _, name := range names {
			s.zeroFrames(s.fs, salvageDrive+"/extents/"+name, func(h *storage.ShardHeader) bool {
				return h.Owner.Write.Info().Kind == storage.WritePartList
			})
		}
		s.wantClean()
		time.Sleep(2 * time.Minute)
		if got, err := s.bucket.Get(s.Context(), "key"); err != nil || !bytes.Equal(got, want) {
			s.Errorf("got %d bytes and %v, want the object", len(got), err)
		}
		if known := s.core.Repair.Damage.Summary().Damage; len(known) > 0 {
			s.Errorf("the status has the damage %+v, want none", known)
		}
	})
}

func TestSalvageLosesOnlyTheBlockOfABadSector(t *testing.T) {
	plainAndEncrypted(t, func(s *salvageStore) {
		want := numberedLines("key", 2<<20+70_000)
		testkit.Must(s, s.bucket.Put(s.Context(), "key", want))
		for _, at := range []int64{20_000, 200_000, 2_000_000} {
			fs := s.fs.KillClone()
			names, err := fs.List(salvageDrive + "/extents")
			testkit.Must(s, err)
			for _, name := range names {
				s.zeroInFrames(fs, salvageDrive+"/extents/"+name,
					func(h *storage.ShardHeader) bool { return int64(h.ID.Stripe) == at/storage.StripeBytes },
					func(fr *extent.Frame) (int64, int64) { return fr.Off + at%storage.StripeBytes, 4096 })
			}
			found, err := harness.Salvage(s.Context(), fs, "/data", []string{salvageDrive}, salvage.Filter{})
			testkit.Must(s, err)
			s.wantOnlyFragments("with a bad sector", found)
			got, missing := found[0].Body, 0
			for i, b := range got {
				if b == 0 {
					missing++
				} else if b != want[i] {
					s.Fatalf("sector at %d: byte %d is wrong", at, i)
				}
			}
			if len(got) != len(want) || missing > storage.BlockBytes {
				s.Errorf("sector at %d: got %d of %d bytes, of which %d are missing; want all but one block", at, len(got), len(want), missing)
			}
		}
	})
}

// Releases before 0.7.0 generated random write IDs, some of which look like descriptions.
func TestSalvageReturnsOldObjectsWhateverTheirIDsSeemToSay(t *testing.T) {
	withSalvageStore(t, func(s *salvageStore) {
		random, want := rand.NewChaCha8([32]byte{}), numberedLines("old", 100_000)
		for n := 0; n < 20; {
			var id storage.WriteID
			if _, _ = random.Read(id[:]); id.Info().Kind == storage.WriteUnknown {
				continue
			}
			n++
			_, err := s.core.Chunks.Write(s.Context(), chunkio.WriteRequest{
				Owner: storage.Owner{Bucket: 1, Key: storage.Key(id.String()), Write: id}, Class: storage.Standard,
				Size: int64(len(want)), Body: bytes.NewReader(want), BirthMS: s.core.Meta.NowMS,
			})
			testkit.Must(s, err)
			s.wantVersions(s.salvage(salvage.Filter{Prefix: id.String()}, nil), want)
		}
	})
}

func TestStopRemovesRejectedWritesFromTheDrives(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		harness.Unencrypted(t)
		s := &salvageStore{T: t, fs: memfs.New()}
		s.core = harness.MustOpen(t, harness.Options{FS: s.fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true})
		good, bad := numberedLines("good", 5000), numberedLines("rejected", 5000)
		testkit.Must(t, harness.MustMakeBucket(t, s.core, "bucket").Put(t.Context(), "key", good))
		time.Sleep(time.Second)
		owner := s.salvage(salvage.Filter{}, nil)[0].Owner
		owner.Write = storage.WriteInfo{Kind: storage.WriteObject, Size: int64(len(bad)), TimeMS: s.core.Meta.NowMS()}.ID(0)
		var staging chunkio.Staging
		_, err := s.core.Chunks.Write(t.Context(), chunkio.WriteRequest{
			Owner: owner, Class: storage.Standard, Size: int64(len(bad)), Body: bytes.NewReader(bad), BirthMS: s.core.Meta.NowMS, Staging: &staging,
		})
		staging.Close()
		testkit.Must(t, errors.Join(err, s.core.Close()))
		s.wantVersions(s.salvage(salvage.Filter{}, nil), good)
	})
}

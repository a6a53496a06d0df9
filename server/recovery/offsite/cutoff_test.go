package offsite_test

import (
	"errors"
	"io"
	"testing"

	"cairn/server/recovery/offsite/repository"
)

func TestReadOfAPackThatIsCutOffBetweenSegmentsFails(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 1<<20)
		refs := f.offsiteChunksOf(f.round().Name, "key")
		pack := f.provider.names("data/")[0]
		f.provider.with(func() {
			file := f.provider.files[pack]
			file.data = file.data[:repository.FileBytes(64<<10)]
			f.provider.files[pack] = file
		})
		if err := f.Offsite.Read(f.t.Context(), io.Discard, refs, 0, 1<<20); !errors.Is(err, repository.ErrDamaged) {
			f.t.Errorf("the read returns %v, want ErrDamaged", err)
		}
	})
}

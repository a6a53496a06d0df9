package escrow

import (
	"bytes"
	"slices"
	"testing"

	"cairn/server/config"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestStartRepairsDamagedSecretFilesButKeepsReplacedOnes(t *testing.T) {
	key, other := testkit.Content(1, 32), testkit.Content(2, 32)
	flipped, former := append([]byte{key[0] ^ 1}, key[1:]...), append([]byte{key[0] ^ 2}, key[1:]...)
	credentials := `{"format": 1, "access_key": "a", "secret_key": "b"}`
	users, metadata := UsersKey().Name, MetadataKey().Name
	saved := &savedFiles{
		Files: map[string][]byte{users: key, metadata: key, config.CredentialsFile: []byte(credentials)},
		Keys:  map[string][][]byte{users: {key, former}},
	}
	for name, c := range map[string]struct {
		files    map[string]string
		repaired []string
		kept     int // files with the previous content
	}{
		"intact":                    {map[string]string{users: string(key), config.CredentialsFile: credentials}, nil, 0},
		"flipped":                   {map[string]string{users: string(flipped)}, []string{users}, 0},
		"cut":                       {map[string]string{users: string(key[:5])}, []string{users}, 0},
		"filled":                    {map[string]string{users: string(bytes.Repeat([]byte{0xff}, 32))}, []string{users}, 1},
		"replaced":                  {map[string]string{users: string(other)}, nil, 0},
		"put back":                  {map[string]string{users: string(former)}, nil, 0},
		"another key of metadata":   {map[string]string{users: string(key), metadata: string(other)}, []string{metadata}, 1},
		"drives of another store":   {map[string]string{users: string(other), metadata: string(other)}, nil, 0},
		"empty credentials":         {map[string]string{config.CredentialsFile: ""}, []string{config.CredentialsFile}, 0},
		"new credentials":           {map[string]string{config.CredentialsFile: `{"format": 1, "access_key": "a", "secret_key": "c"}`}, nil, 0},
		"new credentials, mistyped": {map[string]string{config.CredentialsFile: `{"format": 1, "access_key": "a", "secret_key": "c'}`}, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.New()
			for name, content := range c.files {
				testkit.Must(t, CreateKeyFile(fs, "/data", name, []byte(content)))
			}
			if got := repairSecretFiles(fs, "/data", saved); !slices.Equal(got, c.repaired) {
				t.Errorf("repaired %v, want %v", got, c.repaired)
			}
			for name, want := range c.files {
				if slices.Contains(c.repaired, name) {
					want = string(saved.Files[name])
				}
				if got, err := vfsx.ReadAtMost(fs, "/data/"+name, 100); string(got) != want {
					t.Errorf("%s has %q (%v), want %q", name, got, err, want)
				}
			}
			if names, err := fs.List("/data"); len(names) != len(c.files)+c.kept {
				t.Errorf("the directory has %v (%v), want %d further files", names, err, c.kept)
			}
		})
	}
}

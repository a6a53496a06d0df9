package escrow

import (
	"bytes"
	"testing"

	"cairn/cluster/controller"
	"cairn/server/config"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestPlaintextNodeGetsItsMissingFileBackFromTheMirrorIfItHasADrive(t *testing.T) {
	const path = "/data/" + nodeFileName
	for _, store := range []string{"ours", "other"} {
		fs, cfg := memfs.New(), config.Default()
		cfg.DataDir, cfg.Node, cfg.ClusterPlaintext, cfg.ClusterInit = "/data", "n", true, true
		testkit.Must(t, controller.WriteNode(fs, "/data", controller.NodeIdentity{StoreID: "ours", Node: "n", Zone: "a", JoinedMS: 7}))
		testkit.Must(t, vfsx.ReplaceFile(fs, "/data/drives.json", []byte("{}")))
		testkit.Must(t, fs.MkdirAll("/drive", 0o755))
		testkit.Must(t, drive.Format(fs, "/drive", drive.Identity{Format: 1, StoreID: store, DriveID: storage.DriveID{1}, Node: "n", Zone: "a"}))
		want, err := mirrored.Read(fs, path)
		testkit.Must(t, err)
		testkit.Must(t, fs.Remove(path))

		_, err = restorePlainNode(fs, &cfg, []string{"/drive"})
		testkit.Must(t, err)
		if got, _ := mirrored.Read(fs, path); bytes.Equal(got, want) != (store == "ours") {
			t.Errorf("with a drive of the store %q, the file has %q, want it restored only for its own store", store, got)
		}
	}
}

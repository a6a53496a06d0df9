//go:build stores

package server_test

import (
	"net/http"
	"os"
	"os/exec"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/wait"
)

// TestRecordedRefusalsAreAsAtMinIO checks the table itself. MINIO names the binary.
func TestRecordedRefusalsAreAsAtMinIO(t *testing.T) {
	address, dir := ports.Reserve(t), t.TempDir()
	minio := exec.CommandContext(t.Context(), os.Getenv("MINIO"), "server", "--address", address, dir+"/data")
	minio.Env = []string{"HOME=" + dir, "MINIO_ROOT_USER=ROOTKEY", "MINIO_ROOT_PASSWORD=root-secret-key", "MINIO_BROWSER=off",
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off"}
	testkit.Must(t, minio.Start())
	t.Cleanup(func() { _ = minio.Wait() }) // it is killed
	store := &running{T: t, s3: "http://" + address}
	wait.Until(t, time.Minute, "MinIO is ready", func() bool {
		response, err := http.Get(store.s3 + "/minio/health/cluster")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	addMinIOUsers(store)
	checkRefusals(store, func(r refusal) string { return r.minio })
}

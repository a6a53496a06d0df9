package cli

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"cairn/s3api/client"
)

func TestInventoryAsJSONHasPlainKeysAndTypedValues(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	t.Setenv("CAIRN_DATA_DIR", store.dir)
	s.want(ExitOK, "bucket create photos", "")
	store.send(t, client.Request{Method: "PUT", Key: "a +\"%\n", Body: []byte("data")})
	const line = "inventory photos --fields Size,IsLatest,ObjectLockMode"
	const want = `{"Bucket":"photos","IsLatest":true,"Key":"a +\"%\n","Size":4}` + "\n"
	if got := s.want(ExitOK, line+" --json", ""); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	var got strings.Builder
	csv := strings.NewReader(s.want(ExitOK, line+" --header", ""))
	if _, err := io.Copy(&inventoryJSON{w: &got}, iotest.OneByteReader(csv)); err != nil || got.String() != want {
		t.Errorf("byte by byte: got %s and %v, want %s", &got, err, want)
	}
}

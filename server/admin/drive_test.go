package admin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/storage/base/errs"
)

type replacing struct{ fake }

func (r *replacing) handlers() []Handler {
	return []Handler{
		ReplaceDrive.Handle(r.ReplaceDrive),
	}
}

func (replacing) ReplaceDrive(_ context.Context, in ReplaceRequest) (ReplaceResponse, error) {
	if in.Plan {
		return ReplaceResponse{Done: in.Node + " would take " + in.Path}, nil
	}
	if !in.Force {
		return ReplaceResponse{}, errs.New(errs.Conflict, "replace", in.Path, "it may have the last copies of something")
	}
	return ReplaceResponse{Done: in.Node + " took " + in.Path}, nil
}

func TestReplaceDrive(t *testing.T) {
	s := httptest.NewServer(newAPI(&replacing{}, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	var refused *RefusedError
	if _, err := ReplaceDrive.Call(t.Context(), c, ReplaceRequest{Node: "b1", Path: "/mnt/disk 1"}); !errors.As(err, &refused) || refused.Status != http.StatusConflict || !strings.Contains(refused.Text, "last copies") {
		t.Error(err)
	}
	if out, err := ReplaceDrive.Call(t.Context(), c, ReplaceRequest{Node: "b1", Path: "/mnt/disk 1", Force: true}); err != nil || out.Done != "b1 took /mnt/disk 1" {
		t.Error(out, err)
	}
	if _, err := ReplaceDrive.Call(t.Context(), c, ReplaceRequest{Node: "b1", Force: true}); !errors.As(err, &refused) || refused.Status != http.StatusBadRequest {
		t.Error(err)
	}
	if out, err := ReplaceDrive.Call(t.Context(), c, ReplaceRequest{Node: "b1", Path: "/mnt/disk 1", Plan: true}); err != nil || out.Done != "b1 would take /mnt/disk 1" {
		t.Error(out, err)
	}
	c.SecretKey = "other"
	if _, err := ReplaceDrive.Call(t.Context(), c, ReplaceRequest{Node: "b1", Path: "/mnt/disk1", Force: true}); err == nil {
		t.Error("without the root keys")
	}
}

package rpc

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
)

// errorTextBytesMax is the maximum length of each text of an error on the wire.
const errorTextBytesMax = 4 << 10

// transportError is the cause of an error that does not come from a handler of the peer.
type transportError struct {
	text string
	sent bool // the request may have reached the peer
}

func (e *transportError) Error() string { return e.text }

// IsTransport reports whether err is not a response of the peer: the connection failed or could not be opened, and the
// call may or may not have been carried out.
func IsTransport(err error) bool {
	var t *transportError
	return errors.As(err, &t)
}

// NotSent reports whether err is a transport failure before anything was sent. Then the call was certainly not carried
// out.
func NotSent(err error) bool {
	var t *transportError
	return errors.As(err, &t) && !t.sent
}

// ToStatus converts a handler's error to its form on the wire. It returns nil for nil, and a status created by grpc
// unchanged.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	var e *errs.Error
	if !errors.As(err, &e) {
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return status.Error(codes.DeadlineExceeded, "the deadline passed at the peer")
		case errors.Is(err, context.Canceled):
			return status.Error(codes.Canceled, "the call was cancelled at the peer")
		}
		if _, ok := status.FromError(err); ok {
			return err
		}
		e = &errs.Error{Kind: errs.Other, Detail: err.Error()}
	}
	detail := text(e)
	if error(e) != err {
		detail = err.Error() // another error wraps e
	}
	s := status.New(codeOf(e.Kind), e.Kind.String())
	with, derr := s.WithDetails(&nodepb.Error{Kind: uint32(e.Kind), Op: cut(e.Op), Subject: cut(e.Subject), Detail: cut(detail), Meeting: MeetingOf(err)})
	if derr != nil {
		return s.Err()
	}
	return with.Err()
}

// FromStatus converts the error of a call of method to one of package errs: the peer's own error if it sent one, or the
// context's if ctx has ended. Otherwise, it is a transport error (see IsTransport), usually Unavailable or Timeout. nil
// and io.EOF are returned unchanged.
func FromStatus(ctx context.Context, method string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	s, ok := status.FromError(err)
	if !ok {
		if errs.KindOf(err) != errs.Other {
			return err
		}
		s = status.New(codes.Unknown, err.Error())
	}
	for _, d := range s.Details() {
		if e, ok := d.(*nodepb.Error); ok {
			return WithMeeting(errs.New(errs.Kind(e.Kind), e.Op, e.Subject, e.Detail), e.Meeting)
		}
	}
	if cerr := ctx.Err(); cerr != nil {
		return cerr
	}
	if d, ok := ctx.Deadline(); ok && s.Code() == codes.DeadlineExceeded && !time.Now().Before(d) {
		return context.DeadlineExceeded // this node's own timer is only late
	}
	cause := &transportError{text: s.Message(), sent: true}
	kind, detail := errs.Unavailable, ""
	switch s.Code() {
	case codes.DeadlineExceeded:
		kind = errs.Timeout
	case codes.Unimplemented:
		detail = "the peer does not know this call: run the same version on all nodes"
	case codes.PermissionDenied, codes.Unauthenticated:
		kind = errs.AccessDenied
	case codes.ResourceExhausted:
		kind = errs.Other // a message over the limit: repeating does not help
	}
	return &errs.Error{Kind: kind, Op: "rpc", Subject: method, Detail: detail, Err: cause}
}

// cut shortens s to the limit and makes it valid UTF-8: protobuf strings must be, but keys need not.
func cut(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), errorTextBytesMax)], "\uFFFD")
}

// codeOf returns the gRPC code for a kind. It is only for people and tools that look at the network traffic; cairn
// itself uses the detail.
func codeOf(k errs.Kind) codes.Code {
	switch k {
	case errs.Unavailable, errs.NotLeader, errs.Closed, errs.DriveFailed, errs.OutcomeUnknown:
		return codes.Unavailable
	case errs.Busy, errs.DriveFull:
		return codes.ResourceExhausted
	case errs.Timeout:
		return codes.DeadlineExceeded
	case errs.AccessDenied, errs.Foreign:
		return codes.PermissionDenied
	case errs.NotFound, errs.NoSuchBucket, errs.NoSuchKey, errs.NoSuchUpload, errs.NoSuchVersion, errs.Gone:
		return codes.NotFound
	case errs.NotImplemented:
		return codes.Unimplemented
	case errs.InvalidArgument, errs.InvalidRequest:
		return codes.InvalidArgument
	case errs.Corrupt:
		return codes.DataLoss
	case errs.Other:
		return codes.Internal
	}
	return codes.FailedPrecondition
}

func serverUnaryErrors(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
	resp, err := h(ctx, req)
	return resp, ToStatus(err)
}

func serverStreamErrors(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
	return ToStatus(h(srv, ss))
}

func clientUnaryErrors(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return FromStatus(ctx, method, invoke(ctx, method, req, reply, cc, opts...))
}

func clientStreamErrors(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, desc, cc, method, opts...)
	if err != nil {
		return nil, FromStatus(ctx, method, err)
	}
	return &errorStream{ClientStream: s, ctx: ctx, method: method}, nil
}

// errorStream converts the errors of a stream with FromStatus.
type errorStream struct {
	grpc.ClientStream
	ctx    context.Context // the caller's; the stream's own ends with the stream
	method string
}

func (s *errorStream) SendMsg(m any) error {
	return FromStatus(s.ctx, s.method, s.ClientStream.SendMsg(m))
}

func (s *errorStream) RecvMsg(m any) error {
	return FromStatus(s.ctx, s.method, s.ClientStream.RecvMsg(m))
}

package main

import (
	"io"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// fakeStore holds the values of one key, starting with version 1.
type fakeStore []string

func (s fakeStore) finalState(string) (state, error) {
	return state{int64(len(s)), s[len(s)-1]}, nil
}

func (s fakeStore) valueAt(_ string, version int64) (string, error) { return s[version-1], nil }

func TestCheckKeys(t *testing.T) {
	putA := call{Kind: put, Value: "a", Wrote: true}
	putB := call{Kind: put, Value: "b", Seen: state{1, "a"}, Wrote: true}
	failedPut := func(value string) call { return call{Kind: put, Value: value, Error: "timeout"} }
	getA := call{Kind: get, Seen: state{1, "a"}}
	getB := call{Kind: get, Seen: state{2, "b"}}
	wrongSwap := call{Kind: compareAndSwap, Value: "b", Expected: 7, Seen: state{1, "a"}, Wrote: true}
	mismatched, illegal := keysResult{mismatched: 1}, keysResult{notLinearizable: 1}
	both := keysResult{mismatched: 1, notLinearizable: 1}
	for _, test := range []struct {
		name  string
		calls []call // Each call ends before the next one starts.
		store fakeStore
		want  keysResult
	}{
		{"correct", []call{putA, getA, putB, getB}, fakeStore{"a", "b"}, keysResult{}},
		{"duplicate write", []call{putA, putB}, fakeStore{"a", "b", "b"}, both},
		{"lost write", []call{putA, putB}, fakeStore{"a"}, both},
		{"stale read", []call{putA, putB, getA}, fakeStore{"a", "b"}, illegal},
		{"swap despite a wrong version", []call{putA, wrongSwap}, fakeStore{"a", "b"}, illegal},
		{"failed write not applied", []call{putA, failedPut("b")}, fakeStore{"a"}, keysResult{}},
		{"failed write applied late", []call{putA, failedPut("b"), getA, getB},
			fakeStore{"a", "b"}, mismatched},
		{"failed write never seen", []call{putA, failedPut("b"), failedPut("c")},
			fakeStore{"a", "c", "b"}, mismatched},
		{"failed write applied twice", []call{putA, failedPut("b")}, fakeStore{"a", "b", "b"}, both},
		{"failed write seen before its start", []call{putA, getB, failedPut("b")},
			fakeStore{"a", "b"}, both},
	} {
		for i := range test.calls {
			test.calls[i].Start, test.calls[i].End = time.Duration(2*i), time.Duration(2*i+1)
		}
		if got, err := checkKeys(test.calls, test.store); err != nil || got != test.want {
			t.Errorf("%s: got %+v and error %v, want %+v", test.name, got, err, test.want)
		}
	}
}

func TestCheckEvents(t *testing.T) {
	const finalRevision = 4
	for _, test := range []struct {
		name      string
		revisions []int64
		ok        bool
	}{
		{"complete", []int64{2, 3, 4}, true},
		{"missing event", []int64{2, 4}, false},
		{"duplicate event", []int64{2, 2, 3, 4}, false},
		{"reordered events", []int64{3, 2, 4}, false},
		{"early end", []int64{2, 3}, false},
	} {
		receive := func() (*pb.WatchResponse, error) {
			if len(test.revisions) == 0 {
				return nil, io.EOF
			}
			kv := &mvccpb.KeyValue{ModRevision: test.revisions[0]}
			if kv.ModRevision == finalRevision {
				kv.Key = []byte(finalKey)
			}
			test.revisions = test.revisions[1:]
			return &pb.WatchResponse{Events: []*mvccpb.Event{{Kv: kv}}}, nil
		}
		if err := checkEvents(receive, 2); (err == nil) != test.ok {
			t.Errorf("%s: got error %v", test.name, err)
		}
	}
}

func TestWritePauses(t *testing.T) {
	calls := []call{{End: 130, Error: "timeout"}, {End: 140, Kind: get}}
	for _, end := range []time.Duration{0, 99, 101, 160, 170, 400} {
		calls = append(calls, call{End: end, Wrote: true})
	}
	got := writePauses(calls, []kill{{killed: 100, restarted: 165}, {killed: 180, restarted: 200}})
	if want := []time.Duration{59, 230}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	. "clients/script"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// invoke makes one RPC. It merges the messages of a response stream into one, because each server
// may split the response differently.
func invoke(server *grpc.ClientConn, token string, m method, request proto.Message) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	stream := Must(server.NewStream(ctx, anyStream, m.path()))
	if request, isWatch := request.(*pb.WatchRequest); isWatch {
		return watch(stream, request)
	}
	stream.SendMsg(request)
	stream.CloseSend()
	merged, chunk := newMessage(m.Output()), newMessage(m.Output())
	for {
		if err := stream.RecvMsg(chunk); err == io.EOF {
			return merged, nil
		} else if err != nil {
			return nil, err
		}
		proto.Merge(merged, chunk)
		if m.name() == "Observe" { // This stream never ends.
			return merged, nil
		}
	}
}

// watch creates a watcher and reads its responses until the watcher is canceled or has caught up.
// It returns the responses merged into one.
func watch(stream grpc.ClientStream, request *pb.WatchRequest) (proto.Message, error) {
	create := cmp.Or(request.GetCreateRequest(),
		&pb.WatchCreateRequest{Key: []byte("a"), WatchId: request.GetCancelRequest().GetWatchId()})
	stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	merged, chunk := &pb.WatchResponse{}, &pb.WatchResponse{}
	if err := stream.RecvMsg(merged); err != nil {
		return nil, err
	}
	if request.GetCreateRequest() == nil {
		stream.SendMsg(request)
	}
	if create.StartRevision > merged.Header.Revision {
		return merged, nil
	}
	go func() { // Keep sending, because etcd ignores progress requests from unsynced watchers.
		progress := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
		for stream.SendMsg(&pb.WatchRequest{RequestUnion: progress}) == nil {
			time.Sleep(10 * time.Millisecond)
		}
	}()
	for !merged.Canceled {
		if err := stream.RecvMsg(chunk); err != nil {
			return nil, err
		}
		if len(chunk.Events) == 0 && !chunk.Canceled {
			merged.Header = chunk.Header
			break
		}
		proto.Merge(merged, chunk)
	}
	return merged, nil
}

// identityFields lists the response fields that are specific to a server.
var identityFields = []protoreflect.Name{"cluster_id", "member_id", "raft_term", "members", "token"}

// normalize prepares a response for comparison. It clears the fields in which Synod is known to
// deviate from etcd (see deviations.go), and the fields that would differ even between two etcd
// clusters.
func normalize(request, response proto.Message) proto.Message {
	switch r := response.(type) {
	case nil:
		return nil
	case *pb.StatusResponse:
		response = &pb.StatusResponse{Header: r.Header, IsLearner: r.IsLearner, Errors: r.Errors}
	case *pb.LeaseTimeToLiveResponse:
		if r.TTL > 0 && r.GrantedTTL-r.TTL < 3600 {
			r.TTL = r.GrantedTTL
		}
		slices.SortFunc(r.Keys, bytes.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	forEachMessage(response, func(message proto.Message) {
		clearDeviatingFields(request, message)
		for _, name := range identityFields {
			if field := message.ProtoReflect().Descriptor().Fields().ByName(name); field != nil {
				message.ProtoReflect().Clear(field)
			}
		}
	})
	return response
}

// forEachMessage visits a message and all of its nested messages.
func forEachMessage(outer proto.Message, visit func(proto.Message)) {
	protorange.Range(outer.ProtoReflect(), func(path protopath.Values) error {
		if message, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok {
			visit(message.Interface())
		}
		return nil
	})
}

package main

import (
	"fmt"
	"slices"

	. "clients/script"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

type method struct{ protoreflect.MethodDescriptor }

// methods lists all methods of the etcd API. Method names are unique across services.
var methods = func() (found []method) {
	for _, file := range []protoreflect.FileDescriptor{
		pb.File_rpc_proto, v3lockpb.File_v3lock_proto, v3electionpb.File_v3election_proto} {
		for _, service := range all(file.Services()) {
			for _, descriptor := range all(service.Methods()) {
				found = append(found, method{descriptor})
			}
		}
	}
	return
}()

func all[T any](list interface {
	Len() int
	Get(int) T
}) (items []T) {
	for i := range list.Len() {
		items = append(items, list.Get(i))
	}
	return
}

func methodNamed(name string) method {
	return methods[slices.IndexFunc(methods, func(m method) bool { return m.name() == name })]
}

func (m method) name() string { return string(m.Name()) }
func (m method) path() string { return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()) }

func newMessage(descriptor protoreflect.MessageDescriptor) proto.Message {
	return Must(protoregistry.GlobalTypes.FindMessageByName(descriptor.FullName())).New().Interface()
}

// hasNestedOptions reports whether the subfields of field count as options (see optionsOf). It
// returns false for the operations inside a transaction. Their options are already counted under
// Range, Put, DeleteRange and Txn.
func hasNestedOptions(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && field.Parent().Name() != "RequestOp"
}

// optionsOf lists all options of a request type. An option is either a field, such as "perm.key",
// or an enum value, such as "sort_order=ASCEND".
func optionsOf(request protoreflect.MessageDescriptor, prefix string) (options []string) {
	for _, field := range all(request.Fields()) {
		name := prefix + field.TextName()
		if field.Enum() != nil {
			for _, value := range all(field.Enum().Values()) {
				options = append(options, name+"="+string(value.Name()))
			}
		} else if hasNestedOptions(field) && field.Message().Fields().Len() > 0 {
			options = append(options, optionsOf(field.Message(), name+".")...)
		} else {
			options = append(options, name)
		}
	}
	return
}

// optionsUsedBy lists the options that a request uses.
func optionsUsedBy(request protoreflect.Message, prefix string) (options []string) {
	for _, field := range all(request.Descriptor().Fields()) {
		name, values := prefix+field.TextName(), []protoreflect.Value{request.Get(field)}
		if field.IsList() {
			values = all(values[0].List())
		}
		for _, value := range values {
			if field.Enum() != nil {
				options = append(options, name+"="+string(field.Enum().Values().ByNumber(value.Enum()).Name()))
			} else if request.Has(field) {
				options = append(options, name)
				if hasNestedOptions(field) {
					options = append(options, optionsUsedBy(value.Message(), name+".")...)
				}
			}
		}
	}
	slices.Sort(options)
	return slices.Compact(options)
}

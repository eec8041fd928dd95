#include "services/paxos/message.h"

#include <algorithm>

namespace synod::paxos {
namespace {

template <class Element>
size_t SizeOfValues(const std::vector<Element>& elements) {
  size_t size = 0;
  for (const Element& element : elements) size += sizeof element + element.value.bytes().size();
  return size;
}

}  // namespace

size_t SizeOf(const Message& message) {
  size_t size = sizeof message;
  if (const auto* accept = std::get_if<Accept>(&message.body)) {
    size += accept->value.bytes().size();
  } else if (const auto* promise = std::get_if<Promise>(&message.body)) {
    size += SizeOfValues(promise->accepted) + sizeof(WithheldVotes) * promise->withheld.size();
  } else if (const auto* learned = std::get_if<Learned>(&message.body)) {
    size += SizeOfValues(learned->values);
  } else if (const auto* forward = std::get_if<Forward>(&message.body)) {
    for (const Command& command : forward->commands) size += SizeOf(command);
  } else if (const auto* rejection = std::get_if<CommandsRejected>(&message.body)) {
    size += sizeof(uint64_t) * rejection->sequences.size();
  }
  return size;
}

bool HasIntactValues(const Message& message) {
  const auto is_intact = [](const auto& entry) { return Value::IsIntact(entry.value.bytes()); };
  if (const auto* accept = std::get_if<Accept>(&message.body)) return is_intact(*accept);
  if (const auto* promise = std::get_if<Promise>(&message.body))
    return std::ranges::all_of(promise->accepted, is_intact);
  const auto* learned = std::get_if<Learned>(&message.body);
  return learned == nullptr || std::ranges::all_of(learned->values, is_intact);
}

}  // namespace synod::paxos

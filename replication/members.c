/* SPDX-License-Identifier: Apache-2.0 */
/* replication/members.c -- a group's configuration and its bytes. */
#include "replication/members.h"

#include "ftk/mem.h"

/* FORMAT_LARGE needs cluster version 4, and is written only if FORMAT cannot hold the members. */
enum { FORMAT = 1, FORMAT_LARGE = 2, PORT_MAX = 65535 };
/* A member's flags. */
enum {
    IS_VOTER = 1,
    IS_LEAVING = 2,
    IS_READ_REPLICA = 4, /* this and the next need cluster version 2 */
    HAS_CAUGHT_UP = 8,
    IS_STANDBY = 16, /* this and the next need FORMAT_LARGE */
    IS_BRIEF = 32,
};

static size_t
used_bytes(const struct members *members)
{
    return offsetof(struct members, at) + members->count * sizeof(struct member);
}

void
members_init(struct members *members)
{
    memset(members, 0, offsetof(struct members, at));
}

void
members_copy(struct members *to, const struct members *from)
{
    memcpy(to, from, used_bytes(from));
}

ftk_status
members_clone(const struct members *members, struct members **clone_out)
{
    ftk_status rc = ftk_alloc(used_bytes(members), (void **)clone_out);

    if (rc == FTK_OK)
        members_copy(*clone_out, members);
    return rc;
}

const struct member *
members_find(const struct members *members, uint32_t id)
{
    uint32_t low = 0, high = members->count;

    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (members->at[middle].id == id)
            return &members->at[middle];
        if (members->at[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

void
members_abridge(struct members *members, const struct members *cluster)
{
    for (struct member *member = members->at; member < members->at + members->count; member++) {
        const struct member *full = members_find(cluster, member->id);

        if (members_are_large(members) && !member->voter) {
            *member = (struct member){.id = member->id, .caught_up = member->caught_up};
        } else if (member_is_brief(member) && full != NULL) {
            memcpy(member->uuid, full->uuid, MEMBERS_UUID_BYTES);
            memcpy(member->peer_address, full->peer_address, MEMBERS_ADDRESS_MAX);
            memcpy(member->client_address, full->client_address, MEMBERS_ADDRESS_MAX);
        }
    }
}

uint32_t
members_voters(const struct members *members)
{
    uint32_t voters = 0;

    for (uint32_t i = 0; i < members->count; i++)
        voters += members->at[i].voter;
    return voters;
}

bool
members_is_voter(const struct members *members, uint32_t id)
{
    const struct member *member = members_find(members, id);

    return member != NULL && member->voter;
}

bool
members_is_settled(const struct members *members, uint32_t id, bool nonvoter)
{
    const struct member *member = members_find(members, id);

    return member != NULL && (nonvoter ? !member->voter && member->caught_up : member->voter);
}

bool
members_has_removed(const struct members *members, uint32_t id)
{
    return id != 0 && id < members->id_next && members_find(members, id) == NULL;
}

bool
members_address_is_sound(const char *address)
{
    const char *colon = strrchr(address, ':');
    unsigned port = 0;

    if (colon == NULL || colon == address || strlen(address) >= MEMBERS_ADDRESS_MAX)
        return false;
    for (const char *at = address; at < colon; at++) {
        if (*at <= ' ' || *at > '~' || *at == ',')
            return false;
    }
    for (const char *at = colon + 1; *at != '\0'; at++) {
        if (*at < '0' || *at > '9' || (port = port * 10 + (unsigned)(*at - '0')) > PORT_MAX)
            return false;
    }
    return port > 0;
}

void
members_address_encode(const char *address, struct ftk_buffer *buffer)
{
    FTK_ASSERT(members_address_is_sound(address));
    ftk_buffer_u8(buffer, (uint8_t)strlen(address));
    ftk_buffer_add(buffer, address, strlen(address));
}

void
members_address_decode(struct ftk_reader *reader, char address_out[MEMBERS_ADDRESS_MAX])
{
    size_t size = ftk_reader_u8(reader);

    memset(address_out, 0, MEMBERS_ADDRESS_MAX);
    if (size < MEMBERS_ADDRESS_MAX)
        ftk_reader_copy(reader, address_out, size);
    if (strlen(address_out) != size || !members_address_is_sound(address_out))
        reader->failed = true;
}

size_t
members_encoded_size(const struct members *members)
{
    size_t size = 1 + MEMBERS_UUID_BYTES + 4 + 2 + 4;

    for (const struct member *member = members->at; member < members->at + members->count; member++)
        size += 27 + strlen(member->peer_address) + strlen(member->client_address);
    return size;
}

static void
member_encode(const struct member *member, bool large, struct ftk_buffer *buffer)
{
    uint8_t flags = (member->voter ? IS_VOTER : 0) | (member->leaving ? IS_LEAVING : 0) |
                    (member->read_replica ? IS_READ_REPLICA : 0) |
                    (member->caught_up ? HAS_CAUGHT_UP : 0) | (member->standby ? IS_STANDBY : 0) |
                    (member_is_brief(member) ? IS_BRIEF : 0);

    ftk_buffer_u32(buffer, member->id);
    if (large)
        ftk_buffer_u8(buffer, flags);
    if (flags & IS_BRIEF)
        return;
    ftk_buffer_add(buffer, member->uuid, MEMBERS_UUID_BYTES);
    if (!large)
        ftk_buffer_u8(buffer, flags);
    ftk_buffer_u32(buffer, member->replaces);
    members_address_encode(member->peer_address, buffer);
    members_address_encode(member->client_address, buffer);
}

void
members_encode(const struct members *members, struct ftk_buffer *buffer)
{
    bool large = members_are_large(members) || members->revision != 0;

    FTK_ASSERT(members_voters(members) > 0);
    for (uint32_t i = 0; i < members->count; i++)
        large |= members->at[i].standby || member_is_brief(&members->at[i]);
    ftk_buffer_u8(buffer, large ? FORMAT_LARGE : FORMAT);
    ftk_buffer_add(buffer, members->cluster, MEMBERS_UUID_BYTES);
    ftk_buffer_u32(buffer, members->id_next);
    ftk_buffer_u8(buffer, (uint8_t)members->count);
    if (large) {
        ftk_buffer_u8(buffer, (uint8_t)(members->count >> 8));
        ftk_buffer_u32(buffer, members->revision);
    }
    for (uint32_t i = 0; i < members->count; i++)
        member_encode(&members->at[i], large, buffer);
}

static void
member_decode(struct ftk_reader *reader, bool large, struct member *member)
{
    uint8_t flags;

    *member = (struct member){.id = ftk_reader_u32(reader)};
    if (!large)
        ftk_reader_copy(reader, member->uuid, MEMBERS_UUID_BYTES);
    flags = ftk_reader_u8(reader);
    member->voter = flags & IS_VOTER;
    member->leaving = flags & IS_LEAVING;
    member->read_replica = flags & IS_READ_REPLICA;
    member->caught_up = flags & HAS_CAUGHT_UP;
    member->standby = flags & IS_STANDBY;
    reader->failed |= flags >= (large ? 2 * IS_BRIEF : IS_STANDBY);
    if (flags & IS_BRIEF) {
        reader->failed |= member->voter;
        return;
    }
    if (large)
        ftk_reader_copy(reader, member->uuid, MEMBERS_UUID_BYTES);
    member->replaces = ftk_reader_u32(reader);
    members_address_decode(reader, member->peer_address);
    members_address_decode(reader, member->client_address);
}

ftk_status
members_decode(struct ftk_span bytes, struct members *members_out)
{
    struct ftk_reader reader = {.left = bytes};
    uint8_t format = ftk_reader_u8(&reader);
    bool large = format == FORMAT_LARGE, sound = large || format == FORMAT;
    uint32_t id_before = 0;

    members_init(members_out);
    ftk_reader_copy(&reader, members_out->cluster, MEMBERS_UUID_BYTES);
    members_out->id_next = ftk_reader_u32(&reader);
    members_out->count = ftk_reader_u8(&reader);
    if (large) {
        members_out->count |= (uint32_t)ftk_reader_u8(&reader) << 8;
        members_out->revision = ftk_reader_u32(&reader);
    }
    sound = sound && members_out->count <= (large ? MEMBERS_CLUSTER_MAX : MEMBERS_MAX) &&
            bytes.size <= MEMBERS_CLUSTER_BYTES_MAX;
    for (uint32_t i = 0; sound && i < members_out->count; i++) {
        struct member *member = &members_out->at[i];

        member_decode(&reader, large, member);
        sound = member->id > id_before && member->id < members_out->id_next &&
                member->replaces < member->id;
        id_before = member->id;
    }
    if (sound && ftk_reader_ended(&reader) && members_voters(members_out) > 0 &&
        members_voters(members_out) <= MEMBERS_MAX)
        return FTK_OK;
    members_init(members_out);
    return FTK_FAIL(FTK_CORRUPT, "malformed configuration of %zu bytes", bytes.size);
}

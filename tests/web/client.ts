// A client that is typed only by the node's OpenAPI document.
import createClient from "openapi-fetch";

import type { paths } from "./build/openapi.js";

export async function story(baseUrl: string): Promise<unknown[]> {
  const { GET, POST } = createClient<paths>({ baseUrl });
  const params = { path: { shelf: "a/b" } };
  await POST("/v1/shelves/{shelf}/books", { params, body: { title: "A", pageCount: 7 } });
  // @ts-expect-error A title is text.
  await POST("/v1/shelves/{shelf}/books", { params, body: { title: 1 } });
  const { error } = await POST("/v1/shelves/{shelf}:add", { params, body: { book: { title: "A" } } });
  const { data: books } = await GET("/v1/shelves/{shelf}/books", { params });
  const { data: echo } = await GET("/v1/rooms/{roomsId}/shelves/{shelvesId}/files/{path}", {
    params: { path: { roomsId: "1", shelvesId: "2", path: "p" }, query: { ids: ["3", "4"], "like.title": "B", genre: "POETRY" } },
  });
  const added = await POST("/v1/default/Counter/{key}/add", { params: { path: { key: "a" } }, body: { amount: 2 } });
  return [books?.[0]?.pageCount, error?.code, echo?.shelf, echo?.ids, echo?.like?.title, added.data];
}
